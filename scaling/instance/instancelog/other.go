//go:build !linux

package instancelog

// InitWriter does nothing where all logs are plain.
func InitWriter() {}

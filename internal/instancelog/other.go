//go:build !linux

package instancelog

// InitWriter does nothing where no instances run.
func InitWriter() {}

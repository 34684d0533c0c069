//go:build !linux

package meter

func openFiles() (open, limit int64) { return 0, 0 }

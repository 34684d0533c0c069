//go:build !unix

package openfiles

// Limit is a cautious guess: this system has no limit that could be read.
func Limit() uint64 { return 1024 }

//go:build !unix

package proxy

// openFileLimit is a cautious guess: this system has no limit that could be read.
func openFileLimit() uint64 { return 1024 }

//go:build !unix

package dirlock

import "os"

// tryLock succeeds, because this system has no such locks.
func tryLock(*os.File) bool { return true }

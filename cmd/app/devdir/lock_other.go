//go:build !unix

package devdir

import "os"

func lock(*os.File) bool { return false }

func tryLock(*os.File) bool { return false }

func isLocked(string) bool { return false }

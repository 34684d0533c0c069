package meter

import (
	"math"
	"syscall"

	"github.com/prometheus/procfs"
)

// openFiles returns the number of this process's file descriptors, and its limit; 0 if they are unknown.
func openFiles() (open, limit int64) {
	self, err := procfs.Self()
	if err != nil {
		return 0, 0
	}
	count, err := self.FileDescriptorsLen()
	if err != nil {
		return 0, 0
	}

	var limits syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limits) != nil {
		return 0, 0
	}
	return int64(count), int64(min(limits.Cur, math.MaxInt64))
}

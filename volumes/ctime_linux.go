package volumes

import (
	"io/fs"
	"syscall"
	"time"
)

// changedAt returns a file's ctime, which no program can set.
func changedAt(info fs.FileInfo) time.Time {
	return time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix())
}

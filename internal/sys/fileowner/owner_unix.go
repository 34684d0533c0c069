//go:build unix

package fileowner

import (
	"io/fs"
	"syscall"
)

// Of returns the user and group of a file. known is false if info does not have them.
func Of(info fs.FileInfo) (uid, gid int, known bool) {
	st, known := info.Sys().(*syscall.Stat_t)
	if !known {
		return 0, 0, false
	}

	return int(st.Uid), int(st.Gid), true
}

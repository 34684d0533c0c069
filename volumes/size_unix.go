//go:build unix

package volumes

import (
	"io/fs"
	"syscall"
)

// diskSpace is what a name takes of the disk: nothing for a hole, and its share of a file with hard links.
func diskSpace(info fs.FileInfo) int64 {
	st, known := info.Sys().(*syscall.Stat_t)
	switch {
	case !known:
		return info.Size()
	case info.IsDir():
		return st.Blocks * 512
	}
	return st.Blocks * 512 / max(1, int64(st.Nlink))
}

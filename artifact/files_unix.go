//go:build unix

package artifact

import (
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"
)

// stampFile returns a text that changes when a file does.
func stampFile(file string) (string, error) {
	var st unix.Stat_t
	err := unix.Lstat(file, &st)

	return fmt.Sprint(st.Ino, st.Mode, st.Size, st.Ctim), err // an owner can set the other times
}

// packedMode returns the mode that a file gets in an archive.
func packedMode(_ string, info fs.FileInfo) fs.FileMode { return readOnly(info.Mode()) }

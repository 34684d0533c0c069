//go:build !unix

package artifact

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"

	"github.com/pacelinehq/paceline/internal/input/binfile"
)

// stampFile fails: only nodes need it, and none runs on this system.
func stampFile(string) (string, error) { return "", errors.ErrUnsupported }

// packedMode returns the mode that a file gets in an archive. This system has no executable bit,
// so binaries and scripts are recognized by their first bytes.
func packedMode(file string, _ fs.FileInfo) fs.FileMode {
	f, err := os.Open(file)
	if err != nil {
		return readOnly(0) // copying the file reports the error
	}
	defer closeQuietly(f)

	head, _ := io.ReadAll(io.LimitReader(f, tarBlock))
	if binfile.Platform(head) != "" || bytes.HasPrefix(head, []byte("#!")) {
		return readOnly(0o111)
	}

	return readOnly(0)
}

package cli

import (
	"io"
	"os"
	"strings"

	"github.com/pacelinehq/paceline/internal/backup/archive"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// headSize is enough for the header of a backup, and for a whole recovery key.
const headSize = 1 << 10

// readHead returns the first bytes of a regular file, and nothing if there is none. Opening a pipe could block.
func readHead(path string) ([]byte, error) {
	info, err := os.Stat(path)
	isFile := err == nil && info.Mode().IsRegular()
	if !isFile {
		return nil, nil
	}

	f, err := textfile.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()

	return io.ReadAll(io.LimitReader(f, headSize))
}

// checkNotRecoveryKey refuses to overwrite a recovery key, of which the cluster has no copy.
func checkNotRecoveryKey(path string) error {
	head, _ := readHead(path) // a file that cannot be read may still be replaced
	text := strings.TrimSpace(string(textfile.KeyText(head)))

	if archive.IsRecoveryKey(text) {
		return &usageError{text: path + " is a recovery key, and would be overwritten", hint: "name another file"}
	}
	return nil
}

// checkReplaceableByBackup refuses to overwrite anything but an earlier backup or an empty file.
func checkReplaceableByBackup(path string) error {
	const hint = "name another file, or delete this one first"
	if err := checkNotRecoveryKey(path); err != nil {
		return err
	}

	head, err := readHead(path)
	if err != nil {
		return &usageError{text: "cannot check that the file to overwrite is a backup: " + err.Error(), hint: hint}
	}
	if len(head) > 0 && !archive.HasHeader(head) {
		return &usageError{text: path + " is not a backup, and would be overwritten", hint: hint}
	}
	return nil
}

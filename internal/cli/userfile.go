package cli

import (
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
)

// nameOfInput is what errors call the file at a path.
func nameOfInput(path string) string {
	if path == "-" {
		return "standard input"
	}
	return path
}

// readValue returns a file byte for byte; - stands for standard input.
func (a *app) readValue(path string) ([]byte, error) {
	in, err := a.open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = in.Close() }()

	return textfile.ReadValue(in, nameOfInput(path), maxInput)
}

// readKey returns the text of a file with a key or with certificates; - stands for standard input.
func (a *app) readKey(path string) ([]byte, error) {
	value, err := a.readValue(path)
	return textfile.KeyText(value), err
}

// checkArchiveAndKey refuses a recovery key in the place of a backup or snapshot, and the reverse.
func checkArchiveAndKey(path, keyFile string) error {
	const order = "the backup or snapshot is the argument, and the key follows --recovery-key-file"

	switch isKey, isArchive := userfile.IsRecoveryKey(path), userfile.IsArchive(keyFile); {
	case isKey && isArchive:
		return &usageError{text: "the two files are swapped: " + order, hint: "use " + shellWord(keyFile) + " --recovery-key-file " + shellWord(path)}
	case isKey:
		return &usageError{text: path + " is a recovery key, not a backup or snapshot", hint: order}
	case isArchive:
		return &usageError{text: keyFile + " is a backup or snapshot, not a recovery key", hint: order}
	}
	return nil
}

package userfile

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"syscall"
)

// occupant is what is at a path, in the words of an error.
type occupant string

const (
	nothing     occupant = "missing"
	empty       occupant = "empty"
	ordinary    occupant = "an ordinary file"
	unreadable  occupant = "unreadable"
	directory   occupant = "a directory"
	stream      occupant = "a pipe or a device"
	backup      occupant = "a backup"
	snapshot    occupant = "a snapshot"
	recoveryKey occupant = "a recovery key"
	clusterKey  occupant = "a cluster key"
	privateKey  occupant = "a private key"
)

// writesOver lists what each kind accepts at its path. No row has a key.
var writesOver = map[Kind][]occupant{
	Backup:   {nothing, empty, backup},
	Snapshot: {nothing, empty, ordinary, snapshot},
	Login:    {nothing, empty, ordinary, unreadable},
	Progress: {nothing, empty, ordinary},
	report:   {nothing, empty, ordinary, stream},
}

// headSize is how much of a file is read. A private key may follow a chain of certificates.
const headSize = 64 << 10

// How backups and snapshots begin. The packages that write them are above this one, so a test compares.
const (
	backupMagic   = "age-encryption.org/v1\n-> paceline-recovery "
	snapshotMagic = "PLSNAP"
)

// The patterns also match a key with a comment or a typo, and one inside a JSON file.
var (
	recoveryKeyPattern = regexp.MustCompile(`plr1-[0-9a-z]{20}`)
	clusterKeyPattern  = regexp.MustCompile(`plk1-[0-9a-z]{20}`)
	privateKeyPattern  = regexp.MustCompile(`-----BEGIN [A-Z0-9 ]*PRIVATE KEY|AGE-SECRET-KEY-`)
)

// check returns an [*Error] if a kind of file must not be written to a path.
func check(path string, kind Kind) error {
	const hint = "name another file, or delete this one first"
	if path == "" {
		return &Error{Text: "the file name is empty"}
	}
	if kind == New {
		return checkFree(path)
	}

	found, readErr := inspect(path)
	if kind != report && isStandardStream(path) {
		found = stream
	}

	switch {
	case slices.Contains(writesOver[kind], found):
		return nil
	case found == stream && kind != Login && kind != Progress:
		return &Error{Text: path + " is not a regular file", Hint: "name a file, or - for standard output"}
	case found == stream, found == directory:
		return &Error{Text: path + " is not a regular file", Hint: "name a file"}
	case found == unreadable:
		return &Error{Text: "cannot check that " + path + " is no key or backup: " + reason(readErr), Hint: hint, Err: readErr}
	case found == ordinary:
		return &Error{Text: path + " is not a backup, and would be overwritten", Hint: hint}
	case found == backup, found == snapshot:
		return &Error{Text: path + " is " + string(found) + ", and would be overwritten", Hint: hint}
	}
	return &Error{Text: path + " is " + string(found) + ", and would be overwritten", Hint: "name another file"}
}

// checkFree leaves other failures of the path to the attempt to write it.
func checkFree(path string) error {
	if _, err := os.Lstat(path); err == nil {
		return errExists(path)
	}
	return nil
}

func errExists(path string) error {
	return &Error{Text: path + " already exists", Hint: "name another file", Err: fs.ErrExist}
}

// inspect returns what is at a path, and why if it is unreadable. It opens only regular files: a pipe would block.
func inspect(path string) (occupant, error) {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return nothing, nil
	case err != nil:
		return unreadable, err
	case info.IsDir():
		return directory, nil
	case !info.Mode().IsRegular():
		return stream, nil
	case info.Size() == 0:
		return empty, nil
	}

	f, err := os.Open(path)
	if err != nil {
		return unreadable, err
	}
	defer func() { _ = f.Close() }()

	head, err := io.ReadAll(io.LimitReader(f, headSize))
	if err != nil {
		return unreadable, err
	}
	return recognize(head), nil
}

func recognize(head []byte) occupant {
	found := recognizeOwn(head)
	if found == ordinary && privateKeyPattern.Match(asASCII(head)) {
		return privateKey
	}
	return found
}

// recognizeOwn recognizes the keys and archives that Paceline writes.
func recognizeOwn(head []byte) occupant {
	switch text := asASCII(head); {
	case bytes.HasPrefix(head, []byte(backupMagic)):
		return backup
	case bytes.HasPrefix(head, []byte(snapshotMagic)):
		return snapshot
	case recoveryKeyPattern.Match(text):
		return recoveryKey
	case clusterKeyPattern.Match(text):
		return clusterKey
	}
	return ordinary
}

// asASCII removes zero bytes. Keys are ASCII, so the patterns then find them in UTF-16 and UTF-32 too.
func asASCII(head []byte) []byte { return bytes.ReplaceAll(head, []byte{0}, nil) }

// OwnSecret reads the start of a file, and returns "a recovery key", "a cluster key", "a backup" or "a snapshot". It returns ""
// for any other file, including other programs' private keys.
func OwnSecret(content io.Reader) string {
	head, _ := io.ReadAll(io.LimitReader(content, headSize)) // whoever needs the whole file reports the error
	if found := recognizeOwn(head); found != ordinary {
		return string(found)
	}
	return ""
}

// isStandardStream reports whether a path is a link such as /dev/stdout. While the stream is redirected to a file,
// that looks like any other link to a file, and root could replace it.
func isStandardStream(path string) bool {
	link, err := os.Lstat(path)
	if err != nil || link.Mode().IsRegular() {
		return false
	}
	target, err := os.Stat(path)
	if err != nil {
		return false
	}

	return slices.ContainsFunc([]*os.File{os.Stdin, os.Stdout, os.Stderr}, func(f *os.File) bool {
		info, err := f.Stat()
		return err == nil && os.SameFile(info, target)
	})
}

// IsArchive reports whether a path is a backup or a snapshot.
func IsArchive(path string) bool {
	found, _ := inspect(path)
	return found == backup || found == snapshot
}

// IsRecoveryKey reports whether a path is a file with a recovery key.
func IsRecoveryKey(path string) bool {
	found, _ := inspect(path)
	return found == recoveryKey
}

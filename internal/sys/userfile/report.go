package userfile

import (
	"errors"
	"io/fs"
	"os"
	"syscall"

	"github.com/pacelinehq/paceline/internal/sys/fileowner"
)

// CheckReport returns the refusal that [WriteReport] would return, before the work that makes the report.
func CheckReport(path string) error { return check(path, report) }

// WriteReport writes a page or a picture, which others may read. It replaces an ordinary file and keeps its mode.
//
// A report can be made again, so it is written in place where a rename would fail or change more than the content: to a
// pipe or a device, through a link, and to a file that is another user's, is mounted, or is in a read-only directory.
func WriteReport(path string, content []byte) error {
	if err := check(path, report); err != nil {
		return err
	}

	old, err := os.Lstat(path)
	if err != nil {
		return replaceReport(path, content, nil)
	}
	if !isOwnFile(old) {
		return writeInPlace(path, content)
	}

	err = replaceReport(path, content, old)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EBUSY) {
		return writeInPlace(path, content)
	}
	return err
}

// isOwnFile reports whether a file is writable, regular, and has the owner and group that a new one would have.
func isOwnFile(info fs.FileInfo) bool {
	uid, gid, hasOwner := fileowner.Of(info)
	isForeign := hasOwner && (uid != os.Geteuid() || gid != os.Getegid())

	return info.Mode().IsRegular() && info.Mode()&0o200 != 0 && !isForeign
}

// replaceReport writes a whole new file. old is nil if there is none.
func replaceReport(path string, content []byte, old fs.FileInfo) error {
	f, err := create(path, report, 0o666)
	if err != nil {
		return err
	}
	defer f.Discard()

	if old != nil {
		if err := f.temp.Chmod(old.Mode().Perm()); err != nil {
			return err
		}
	}
	if _, err := f.Write(content); err != nil {
		return err
	}
	return f.Commit()
}

func writeInPlace(path string, content []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o666)
	if err != nil {
		return &Error{Text: "cannot write " + path + ": " + reason(err), Err: err, CannotCreate: true}
	}

	_, err = f.Write(content)
	info, statErr := f.Stat()
	if err == nil && statErr == nil && info.Mode().IsRegular() {
		err = f.Sync()
	}
	return errors.Join(err, statErr, f.Close())
}

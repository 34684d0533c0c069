package volumecopy

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"

	"github.com/pacelinehq/paceline/fsm"
)

// maxShownPath keeps a path short enough that the remedy still fits into the reason of a failed move.
const maxShownPath = 64

// IsPermanent reports whether another attempt would fail alike until a person has changed something.
func IsPermanent(err error) bool {
	return fsm.KindOf(err) == fsm.Invalid || IsOutOfSpace(err)
}

// IsOutOfSpace reports whether the receiver's disk is too full.
func IsOutOfSpace(err error) bool { return fsm.KindOf(err) == fsm.Exhausted }

// dumpHint is the remedy if a program's files cannot be saved as of one moment.
const dumpHint = "save a dump instead, with backup commands in its template"

// NeedsDump reports whether [Save] has failed because the files cannot be saved as of one moment.
func NeedsDump(err error) bool {
	e, is := errors.AsType[*fsm.Error](err)
	return is && strings.HasPrefix(e.Hint, dumpHint)
}

func errNeedsDump(kind fsm.Kind, format string, args ...any) error {
	return fsm.Errorf(kind, "", "", format, args...).WithHint(dumpHint)
}

func errPauseTooShort(format string, args ...any) error {
	return fsm.Errorf(fsm.Conflict, "", "", format, args...).WithHint("%s, or raise --backup-max-pause", dumpHint)
}

// ErrLaterFormat is the error for a stream that a later version has written.
var ErrLaterFormat error = fsm.Errorf(fsm.Invalid, "backup", "", "has files in a format that this version does not know").WithHint("use a newer paceline")

// errRefused is a file that cannot be copied as it is.
func errRefused(path, problem, remedy string) error {
	return fsm.Errorf(fsm.Invalid, "file", shownPath(path), "%s", problem).WithHint("%s", remedy)
}

// errChanged is a write to the source during the final pass.
func errChanged(path string) error {
	return fsm.Errorf(fsm.Conflict, "file", shownPath(path), "changed during the final pass").
		WithHint("stop the program that still writes to the volume")
}

func errMalformed(format string, args ...any) error {
	return fsm.Errorf(fsm.Internal, "", "", "a message of the copy is malformed: %s", fmt.Sprintf(format, args...))
}

const damagedPrefix = "the stream of files is damaged: "

func errDamaged(format string, args ...any) error {
	return fsm.Errorf(fsm.Invalid, "", "", damagedPrefix+format, args...)
}

func errNoSpace(format string, args ...any) error {
	return fsm.Errorf(fsm.Exhausted, "", "", "the target's disk is too full: %s", fmt.Sprintf(format, args...)).
		WithHint("free up space there and repeat the move, or cancel it")
}

// sourceError explains a failed system call at the sender.
func sourceError(path string, err error) error {
	errno, isErrno := errors.AsType[syscall.Errno](err)
	switch {
	case !isErrno:
		return err
	case isTransient(errno):
		return fsm.Errorf(fsm.Unavailable, "file", shownPath(path), "cannot be read now: %v", errno)
	case errno == syscall.EACCES, errno == syscall.EPERM:
		return errRefused(path, "cannot be read by the source node", "make it readable by the node's user, or run both nodes as root with CAP_DAC_OVERRIDE")
	}
	return errRefused(path, "cannot be read: "+errno.Error(), "check the source's disk")
}

// targetError explains a failed system call at the receiver.
func targetError(path string, err error) error {
	errno, isErrno := errors.AsType[syscall.Errno](err)
	switch {
	case !isErrno:
		return err
	case isTransient(errno):
		return fsm.Errorf(fsm.Unavailable, "file", shownPath(path), "cannot be written now: %v", errno)
	case errno == syscall.ENOSPC, errno == syscall.EDQUOT:
		return errNoSpace("writing %q: %v", shownPath(path), errno)
	}
	return errRefused(path, "cannot be written at the target: "+errno.Error(), "check the target's disk and file system")
}

func isTransient(errno syscall.Errno) bool { return errno.Temporary() || errno == syscall.ENOMEM }

// shownPath returns the end of a path. The root is ".".
func shownPath(path string) string {
	if path == "" {
		return "."
	}

	end := path[max(0, len(path)-maxShownPath):]
	for len(strconv.Quote(end)) > maxShownPath {
		end = end[1:]
	}
	if end != path {
		return "..." + end
	}
	return path
}

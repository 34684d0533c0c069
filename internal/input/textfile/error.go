package textfile

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/pacelinehq/paceline/internal/text/format"
)

// ErrTooLarge is the Err of a file or a line that is past its limit.
var ErrTooLarge = errors.New("past the limit")

// Error is a mistake in a file, or the reason why it cannot be read.
type Error struct {
	// Name is what the user calls the file: its path, or "standard input".
	Name string
	// Line counts from 1. It is 0 if the error is about the whole file.
	Line int
	// Cause and Remedy say what is wrong and how to fix it.
	Cause, Remedy string
	// Err is the underlying error, if there is one. It is not printed.
	Err error
}

// Error returns "NAME:LINE: cause; remedy", without the parts that are empty.
func (e *Error) Error() string {
	text := e.Cause
	if e.Remedy != "" {
		text += "; " + e.Remedy
	}

	switch {
	case e.Name != "" && e.Line > 0:
		return fmt.Sprintf("%s:%d: %s", e.Name, e.Line, text)
	case e.Name != "":
		return e.Name + ": " + text
	case e.Line > 0:
		return fmt.Sprintf("line %d: %s", e.Line, text)
	}
	return text
}

// Unwrap returns Err.
func (e *Error) Unwrap() error { return e.Err }

// Reason is the text of an error without the file's name, for messages that name the file already.
func Reason(err error) string {
	e, is := errors.AsType[*Error](err)
	if !is {
		return err.Error()
	}
	return (&Error{Line: e.Line, Cause: e.Cause, Remedy: e.Remedy}).Error()
}

func tooLarge(name string, limit int64) error {
	return &Error{Name: name, Cause: "it is larger than the limit of " + format.ExactBytes(limit), Remedy: "check that it is the right file, or make it smaller", Err: ErrTooLarge}
}

func systemError(name string, err error) error {
	e := &Error{Name: name, Cause: err.Error(), Err: err}
	pathErr, hasPath := errors.AsType[*fs.PathError](err)

	switch {
	case errors.Is(err, fs.ErrNotExist):
		e.Cause, e.Remedy = "no such file", "check the path"
	case errors.Is(err, fs.ErrPermission):
		e.Cause, e.Remedy = "permission denied", "make it readable for this user"
	case hasPath:
		e.Cause = pathErr.Err.Error()
	}
	return e
}

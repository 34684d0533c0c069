package turnjson

import (
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/valuejson"
)

const (
	// maxShown is how many characters a description shows of a key, a path or a value.
	maxShown = 120
	// shownID is how many characters it shows of a listener's ID.
	shownID = 8
)

// Cause is what has caused a turn, with the names of the turn's members. It has no header, query or body.
type Cause struct {
	Kind string
	// These are those of a request or an opening.
	Method, Path string
	// These are those of a message or a question.
	From, FromGroup string
	// These are those of a task or a result. Only a result has Task and Error.
	Name, Task, Error string
	Attempt           int
	// These are those of a listener's turns.
	Listener, Reason string
}

// TargetOf returns the method and the path in the members of a request or an opening. They precede the headers and the body,
// which it does not scan.
func TargetOf(fields []byte) (method, path string) {
	for name, value := range valuejson.BareMembers(fields) {
		switch string(name) {
		case `"method"`:
			method = textOf(value)
		case `"path"`:
			return method, textOf(value)
		}
	}
	return method, ""
}

// FrameOf reads the frame from the members of its turn.
func FrameOf(fields []byte) (f durablekeys.Frame) {
	for name, value := range valuejson.BareMembers(fields) {
		switch text := textOf(value); {
		case string(name) == `"text"` && text != "":
			f.Data = []byte(text)
		case string(name) == `"base64"`:
			f.Data, _ = base64.StdEncoding.DecodeString(text) // it only describes
			f.IsBinary = true
		}
	}
	return f
}

// textOf returns the text of a string, and "" for other JSON.
func textOf(value []byte) string {
	if value[0] != '"' {
		return ""
	}
	return valuejson.Unquote(value)
}

// String describes the cause, as in "POST /carts/anna" or "task charge, attempt 2". It is not escaped for a terminal.
func (c Cause) String() string {
	switch {
	case c.Kind == durablekeys.KindOpen:
		return fmt.Sprintf("open %s as %s", Abbreviate(c.Path), DescribeListener(c.Listener))
	case c.Kind == durablekeys.KindFrame:
		return "frame from " + DescribeListener(c.Listener)
	case c.Kind == durablekeys.KindClose:
		return fmt.Sprintf("close of %s (%s)", DescribeListener(c.Listener), c.Reason)
	case c.Method != "":
		return Abbreviate(c.Method) + " " + Abbreviate(c.Path)
	case c.FromGroup != "":
		return c.Kind + " from " + Abbreviate(c.From) + " in group " + c.FromGroup
	case c.From != "":
		return c.Kind + " from " + Abbreviate(c.From)
	case c.Kind == durablekeys.KindTask:
		return fmt.Sprintf("%s, attempt %d", DescribeTask(c.Name), c.Attempt)
	case c.Kind == durablekeys.KindResult:
		return "result of " + DescribeTask(c.Name)
	}
	return c.Kind
}

// DescribeTask names a task, whose name may be empty.
func DescribeTask(name string) string { return strings.TrimSpace("task " + Abbreviate(name)) }

// DescribeListener names a listener by the beginning of its ID.
func DescribeListener(id string) string { return fmt.Sprintf("listener %.*s", shownID, id) }

// Abbreviate returns the beginning of a long text, and a short one whole.
func Abbreviate(text string) string {
	count := 0
	for at := range text {
		if count == maxShown {
			return text[:at] + "…"
		}
		count++
	}
	return text
}

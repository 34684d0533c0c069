package ssh

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
)

// Error is a failure of ssh itself.
type Error struct {
	Target Target
	// Detail is one line.
	Detail string
	// NeedsAnswer is true if ssh might succeed where it may ask the user.
	NeedsAnswer bool
}

// Error names the machine and the cause.
func (e *Error) Error() string { return fmt.Sprintf("ssh %s: %s", e.Target, e.Detail) }

// ExitError is the failure of a command on a machine.
type ExitError struct{ Code int }

// Error returns the exit status.
func (e *ExitError) Error() string { return fmt.Sprintf("exit status %d", e.Code) }

// explain makes one line of what a failed ssh has printed.
func explain(t Target, said string, err error) *Error {
	lines := strings.FieldsFunc(said, func(r rune) bool { return r == '\r' || r == '\n' })
	e := &Error{Target: t, Detail: strings.TrimPrefix(strings.Join(lines[max(0, len(lines)-2):], "; "), "ssh: ")} // a jump host adds a line

	switch {
	case errors.Is(err, exec.ErrNotFound):
		e.Detail = "ssh is not in PATH; install OpenSSH's client"
	case strings.Contains(said, "HOST IDENTIFICATION HAS CHANGED"):
		e.Detail = "the host key has changed; if you have reinstalled the machine, remove its old key with ssh-keygen -R"
	case strings.Contains(said, "Host key verification failed"):
		e.Detail = "the host key is not known; connect once with ssh to check it, or add it to ~/.ssh/known_hosts"
		e.NeedsAnswer = true
	case strings.Contains(said, "Permission denied ("):
		e.NeedsAnswer = true
	case strings.Contains(strings.ToLower(said), "stdio forwarding"):
		e.Detail = "the machine refused the tunnel: no node listens there, or this account may not forward to its port"
	case e.Detail == "" && err != nil:
		e.Detail = err.Error()
	case e.Detail == "":
		e.Detail = "the connection was closed"
	}
	return e
}

// maxTail is how much of the messages of ssh is kept.
const maxTail = 4 << 10

// tail keeps the end of what is written to it.
type tail struct{ text []byte }

// Write implements [io.Writer].
func (t *tail) Write(p []byte) (int, error) {
	t.text = append(t.text, p...)
	t.text = t.text[max(0, len(t.text)-maxTail):]
	return len(p), nil
}

// String returns what is kept.
func (t *tail) String() string { return string(t.text) }

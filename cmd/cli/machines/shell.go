package machines

import (
	"bytes"
	"context"
	_ "embed" // for the steps
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/pacelinehq/paceline/cmd/cli/ssh"
	"github.com/pacelinehq/paceline/fsm"
)

// Shell runs the functions of steps.sh on one machine, as root.
type Shell interface {
	// Run runs a step with the given standard input, and returns its output.
	Run(ctx context.Context, input []byte, step string, args ...string) (string, error)
	Close()
}

//go:embed steps.sh
var steps string

// loader is the only command line that a machine sees. It reads a script from one line of its input, and leaves the rest to that
// script. It skips a password that sudo has not asked for, and has no character that fish or csh would change.
const loader = `sh -c 'while read -r line; do case $line in script:*) eval "$(echo "${line#script:}" | base64 -d)"; exit;; esac; done; exit 1'`

// outputMark precedes a step's output, because a login shell may print a greeting.
const outputMark = "paceline-output:\n"

// maxOutput bounds what is kept of each stream of a step.
const maxOutput = 4 << 20

// Conn is an open SSH connection.
type Conn interface {
	Run(ctx context.Context, command string, stdin io.Reader, stdout, stderr io.Writer) error
	Close()
}

// rootShell is a [Shell] over SSH.
type rootShell struct {
	Conn
	target ssh.Target
	// sudo is the prefix of each command, and password the line that it reads. Both may be empty.
	sudo, password string
}

// BecomeRoot returns a root shell on a connection, through sudo if the user is not root. It calls askPassword if sudo needs one.
func BecomeRoot(ctx context.Context, target ssh.Target, conn Conn, askPassword func(prompt string) (string, error)) (Shell, error) {
	const isRoot, notFound = `sh -c 'test "$(id -u)" = 0'`, 127

	s := &rootShell{Conn: conn, target: target}
	var exited *ssh.ExitError
	for _, s.sudo = range []string{"", "sudo -n -k "} { // -k ignores a remembered password, which could expire between two steps
		err := conn.Run(ctx, s.sudo+isRoot, nil, nil, nil)
		if !errors.As(err, &exited) {
			return s, err
		}
	}
	if exited.Code == notFound {
		return nil, failure(fsm.Forbidden, "%s is not root, and has no sudo", target).WithHint("name the user root, as in root@%s", target.Host)
	}

	password, err := askPassword(fmt.Sprintf("sudo password for %s: ", target))
	if err != nil {
		return nil, err
	}

	s.sudo = `sudo -S -k -p "" `
	s.password = password + "\n"
	var stderr boundedBuffer
	err = conn.Run(ctx, s.sudo+isRoot, strings.NewReader(s.password), nil, &stderr)
	if errors.As(err, &exited) {
		return nil, failure(fsm.Forbidden, "sudo has refused %s: %s", target, lastLines(stderr.String())).WithHint("check the password, or name the user root")
	}
	return s, err
}

// Run implements [Shell]. The arguments are a part of the script, so they appear on no command line.
func (s *rootShell) Run(ctx context.Context, input []byte, step string, args ...string) (string, error) {
	call := "step_" + step
	for _, arg := range args {
		call += " '" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
	}
	script := fmt.Sprintf("%s\nprintf '%s'\n%s\n", steps, outputMark, call)
	head := s.password + "script:" + base64.StdEncoding.EncodeToString([]byte(script)) + "\n"

	var stdout, stderr boundedBuffer
	err := s.Conn.Run(ctx, s.sudo+loader, io.MultiReader(strings.NewReader(head), bytes.NewReader(input)), &stdout, &stderr)
	_, output, isMarked := strings.Cut(stdout.String(), outputMark)

	_, hasExited := errors.AsType[*ssh.ExitError](err)
	if hasExited || (err == nil && !isMarked) {
		return "", failure(fsm.Internal, "%s: the step %q failed: %s", s.target, step, lastLines(stderr.String()))
	}
	return output, err
}

// boundedBuffer drops what exceeds maxOutput.
type boundedBuffer struct{ text strings.Builder }

func (b *boundedBuffer) Write(p []byte) (int, error) {
	b.text.Write(p[:min(len(p), maxOutput-b.text.Len())])
	return len(p), nil
}

func (b *boundedBuffer) String() string { return b.text.String() }

// lastLines returns the end of a program's messages as one line.
func lastLines(text string) string {
	lines := strings.FieldsFunc(text, func(c rune) bool { return c == '\n' || c == '\r' })
	if len(lines) == 0 {
		return "it printed nothing"
	}
	return fmt.Sprintf("%.1500s", strings.Join(lines[max(0, len(lines)-6):], "; "))
}

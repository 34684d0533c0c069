package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/internal/text/termtext"
	"github.com/pacelinehq/paceline/scaling/instance/redact"
	"github.com/pacelinehq/paceline/scaling/pool/provider"
)

const (
	// quotedBytes is how much of the end of standard error an error quotes.
	quotedBytes = 400
	// keptBytes is more, so that a secret that begins before the quoted part is recognized.
	keptBytes = 4096
	// pipeDelay is how long a call waits for background processes that hold its output open.
	pipeDelay = time.Second
)

var errTimeout = fmt.Errorf("it did not finish within %s", provider.CallTimeout)

// call is one run of the executable.
type call struct {
	verb   string
	env    []string
	stdin  string
	stdout io.Writer // nil discards it: a cloud's CLI may print a root password
	secret string    // masked in errors
}

// run returns once the executable has exited and its process group was killed.
func (p *Provider) run(ctx context.Context, c call) error {
	ctx, cancel := context.WithTimeoutCause(ctx, provider.CallTimeout, errTimeout)
	defer cancel()

	stderr := &tail{limit: keptBytes}
	cmd := exec.CommandContext(ctx, p.Path, c.verb)
	cmd.Dir = "/"
	cmd.Env = c.env
	cmd.Stdin = strings.NewReader(c.stdin)
	cmd.Stdout = c.stdout
	cmd.Stderr = stderr
	cmd.WaitDelay = pipeDelay

	err := runInGroup(cmd)
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return nil
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}

	masked := redact.New([]byte(c.secret)).Tail(string(stderr.data), max(0, len(stderr.data)-quotedBytes))
	quoted := termtext.Field(strings.Join(strings.Fields(strings.ToValidUTF8(masked, "?")), " "))
	if quoted == "" {
		return fmt.Errorf("%s failed: %w", c.verb, err)
	}
	return fmt.Errorf("%s failed: %w: %s", c.verb, err, quoted)
}

// tail keeps the end of what is written to it.
type tail struct {
	limit int
	data  []byte
	isCut bool
}

func (t *tail) Write(p []byte) (int, error) {
	t.data = append(t.data, p...)
	if excess := len(t.data) - t.limit; excess > 0 {
		t.data = t.data[excess:]
		t.isCut = true
	}
	return len(p), nil
}

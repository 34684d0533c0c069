package agent

import (
	"context"
	"errors"
	"strings"

	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/instance/redact"
)

// The size of an [Output]: enough for a chained stack trace.
const (
	outputLines = 100
	outputBytes = 16 << 10
)

// OutputWindow is how much of the end of a log [NewOutput] needs. It has space for the largest
// secret, encoded, before the first byte that is shown.
const OutputWindow = 256 << 10

// Output is the end of what an instance has printed, with its secrets masked. It is never replicated.
type Output struct {
	Lines []string
	// Truncated is set if there are earlier lines.
	Truncated bool
	// Check is the output of the last health check, if it failed.
	Check string
	// Withheld says why there are no lines, although the instance may have printed some.
	Withheld string
}

// NewOutput returns the last lines of a log, with API tokens and some secret values masked.
func NewOutput(log []byte, secrets ...[]byte) Output {
	shown := driver.LastLines(log[max(0, len(log)-outputBytes):], outputLines)
	from := len(log) - len(shown)
	text := redact.New(secrets...).Tail(string(log), from)

	out := Output{Truncated: from > 0}
	for line := range strings.Lines(strings.ToValidUTF8(text, "?")) {
		out.Lines = append(out.Lines, strings.TrimRight(line, "\r\n"))
	}
	return out
}

// Output returns the last lines of an instance or a run of this node.
func (a *Agent) Output(ctx context.Context, id string) (Output, error) {
	chunk, err := a.UnmaskedLogs(ctx, id, driver.LogQuery{Offset: -1, Limit: OutputWindow})
	if err != nil {
		return Output{}, err
	}

	secrets, err := a.secretsOf(ctx, id)
	if err != nil {
		return Output{Withheld: "its secrets cannot be masked: " + err.Error()}, nil
	}

	out := NewOutput(chunk.Data, secrets...)
	if checks := a.checks.of(id); len(checks) > 0 {
		out.Check = maskCheck(redact.New(secrets...), checks[len(checks)-1].Output)
	}
	return out, nil
}

// Checks returns the last health checks of an instance of this node, oldest first. Their output is
// masked, or left out if that is not possible.
func (a *Agent) Checks(id string) []CheckResult {
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()
	secrets, err := a.secretsOf(ctx, id)
	masker := redact.New(secrets...)

	checks := a.checks.of(id)
	for k := range checks {
		if err != nil {
			checks[k].Output = ""
		}
		checks[k].Output = maskCheck(masker, checks[k].Output)
	}
	return checks
}

func maskCheck(m *redact.Masker, output string) string {
	return strings.ToValidUTF8(m.Tail(output, 0), "?")
}

// splitOutput separates what an instance has said from the error of its health check.
func splitOutput(err error) (output string, rest error) {
	quoting, ok := errors.AsType[*driver.OutputError](err)
	if !ok {
		return "", err
	}
	return quoting.Output, quoting.Err
}

// errReported is the result of a heartbeat that reports a failure.
var errReported = errors.New("the instance reported a failure")

// heartbeatError marks the text of a failing heartbeat as the instance's output.
func heartbeatError(failure error) error {
	if failure == nil {
		return nil
	}
	return &driver.OutputError{Err: errReported, Output: failure.Error()}
}

package logs

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
)

// outputTimeout bounds the request for an instance's output, which only adds to a report.
const outputTimeout = 5 * time.Second

// FailedOutput is what a failed instance has printed last.
type FailedOutput struct {
	instance fsm.Instance
	client.InstanceOutput
}

// hasFailed reports whether an instance has crashed, or has failed its health check.
func hasFailed(i *fsm.Instance) bool {
	return i.State == fsm.Failed || i.Health == fsm.Unhealthy || i.UnhealthyReason != ""
}

// NewestFailure returns the instance that has failed last, of a rollout if one is given; nil for none.
func NewestFailure(instances []fsm.Instance, r *fsm.Rollout) (newest *fsm.Instance) {
	for k := range instances {
		i := &instances[k]
		if !hasFailed(i) || (r != nil && (i.Release() != r.To || i.LaunchedAt.Before(r.StartedAt))) {
			continue
		}
		if newest == nil || i.Since.After(newest.Since) {
			newest = i
		}
	}
	return newest
}

// CurrentFailure returns the failed instance that explains a group's status, or nil. A group that has
// recovered from a crash needs no explanation.
func CurrentFailure(st *client.GroupStatus) *fsm.Instance {
	if st.Healthy+st.Completed < st.Desired {
		return NewestFailure(st.Instances, nil)
	}
	if st.Rollout != nil && st.Rollout.State != fsm.RolloutSucceeded {
		return NewestFailure(st.Instances, st.Rollout)
	}
	return nil
}

// ReadFailedOutput fetches the output of a failed instance, which may be nil. It returns nil if there
// is nothing to show: the caller may not read logs, or the node is gone.
func ReadFailedOutput(ctx context.Context, out *output.Printer, c *client.Client, i *fsm.Instance) *FailedOutput {
	if i == nil || !hasFailed(i) || !out.ForPeople() {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, outputTimeout)
	defer cancel()
	printed, err := c.GetInstanceOutput(ctx, i.ID, client.Once())
	if err != nil || (len(printed.Lines) == 0 && printed.Check == "" && printed.Withheld == "") {
		return nil
	}
	return &FailedOutput{instance: *i, InstanceOutput: *printed}
}

// Write prints the output under a heading. It prints nothing for nil.
func (o *FailedOutput) Write(w io.Writer, indent string) {
	if o == nil {
		return
	}
	say := func(format string, args ...any) {
		_, _ = fmt.Fprintln(w, indent+plainLine(fmt.Sprintf(format, args...)))
	}
	id := output.ShortID(o.instance.ID)

	switch {
	case o.Withheld != "":
		say("the output of instance %s is not shown: %s; see: paceline logs %s", id, o.Withheld, id)
	case o.Truncated:
		say("last output of instance %s on %s (`paceline logs %s --tail 1000` has more):", id, o.instance.Node, id)
	case len(o.Lines) > 0:
		say("output of instance %s on %s:", id, o.instance.Node)
	}
	for _, line := range o.Lines {
		say("| %s", line)
	}

	if o.Check != "" {
		say("output of the last health check of instance %s:", id)
	}
	for line := range strings.Lines(o.Check) {
		say("| %s", strings.TrimRight(line, "\r\n"))
	}
}

// PrintSection prints the output after an empty line.
func (o *FailedOutput) PrintSection(w io.Writer) {
	if o != nil {
		_, _ = fmt.Fprintln(w)
		o.Write(w, "")
	}
}

var colorCode = regexp.MustCompile("\x1b\\[[0-9;]*m")

// plainLine keeps a program's line from controlling the terminal. Stack traces keep their indentation.
func plainLine(line string) string {
	line = colorCode.ReplaceAllString(line, "")
	line = strings.ReplaceAll(line, "\t", "    ")
	return output.EscapeField(line)
}

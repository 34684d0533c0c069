// Package follow prints the progress of a rollout, for every command that begins or watches one.
package follow

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/logs"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/errtext"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// lookupTimeout bounds a request that only adds a detail to the report.
const lookupTimeout = 5 * time.Second

// Follower reports the progress of rollouts, and turns their outcome into an error.
type Follower struct {
	Out    *output.Printer
	Client *client.Client
	// WaitsForWatch is --wait-watch: also follow the watch that begins when a rollout has succeeded.
	WaitsForWatch bool
}

// New returns the follower for a command, which need not have --wait-watch.
func New(out *output.Printer, c *client.Client, cmd *cobra.Command) Follower {
	waitsForWatch, _ := cmd.Flags().GetBool("wait-watch")
	return Follower{Out: out, Client: c, WaitsForWatch: waitsForWatch}
}

// Follow prints the progress of a rollout until it has ended, needs a user's decision, or is blocked by a volume. It fails unless
// the rollout reaches the state want. index is a log index at which the rollout exists; older responses are ignored.
func (f Follower) Follow(ctx context.Context, r *fsm.Rollout, index uint64, want fsm.RolloutState) error {
	n := newNarrator(f.Out, r)
	var volumes volumeWait
	read := func(ctx context.Context, opts ...client.Option) (*client.GroupStatus, error) {
		st, err := f.Client.GroupStatus(ctx, r.Group, opts...)
		if err == nil && st.Rollout != nil && st.Rollout.ID > r.ID { // the status has only the newest rollout
			st.Rollout, err = f.Client.GetRollout(ctx, r.Group, r.ID, command.Strong)
		}
		return st, err
	}
	_, err := client.WaitFor(ctx, index, read, func(st *client.GroupStatus) bool {
		if st.Rollout == nil || st.Rollout.ID != r.ID || st.Rollout.Revision < r.Revision { // this node is behind
			return false
		}
		r = st.Rollout
		if want == fsm.RolloutSucceeded { // the run belongs to the new version, which a rollback abandons
			f.printRunFirst(ctx, n, *st)
		}
		if r.State == fsm.RolloutRolledBack && n.oldKeptServing {
			n.oldKeptServing = !f.mayRouteByShard(ctx, r.Group)
		}
		f.fetchFailedOutput(ctx, n, st)
		n.report(st)
		if r.State.Terminal() || r.NeedsPerson() {
			return true
		}

		volumes.observe(n, st)
		return volumes.err != nil
	})

	continuesHint := fmt.Sprintf("the rollout continues; to watch it: paceline rollout status %s --watch", r.Group)
	switch {
	case ctx.Err() != nil:
		return &client.Problem{Title: "Interrupted", Code: client.CodeTimeout, Detail: "stopped watching", Hint: cmp.Or(NextStepHint(r), continuesHint)}
	case err != nil:
		p := exit.ProblemOf(err)
		if p.Code != fsm.NotFound { // a deleted group has no rollout to watch
			p.Hint = continuesHint
		}
		return &p
	case volumes.err != nil:
		return volumes.err
	}
	return f.concludeRollout(ctx, n, r, want)
}

// mayRouteByShard reports whether a group routes by shard, or cannot be read. A healthy old version of such a group does
// not serve the keys that it has handed over.
func (f Follower) mayRouteByShard(ctx context.Context, group string) bool {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	g, err := f.Client.GetGroup(ctx, group, client.Once())
	return err != nil || (g.Service != nil && g.Service.RouteByShard != nil)
}

// concludeRollout waits for the watch if --wait-watch is set, prints the rollout for programs, and returns its outcome.
func (f Follower) concludeRollout(ctx context.Context, n *narrator, r *fsm.Rollout, want fsm.RolloutState) (err error) {
	switch {
	case r.State != fsm.RolloutSucceeded:
	case f.WaitsForWatch:
		r, err = f.followWatch(ctx, n, r)
	default:
		n.reportUnawaitedWatch(r)
	}
	if err == nil && !f.Out.ForPeople() {
		err = output.Show(f.Out, RolloutView(f.Out), r)
	}

	switch {
	case err != nil:
		return err
	case r.State != want:
		return errRollout(r)
	case f.WaitsForWatch:
		return f.concludeWatch(ctx, n, r)
	}
	return nil
}

// errRollout returns the error for a rollout that has not reached the wanted state.
func errRollout(r *fsm.Rollout) error {
	p := &client.Problem{Title: "Rollout", Code: "rollout_failed", Hint: NextStepHint(r)}
	switch r.State {
	case fsm.RolloutStalled:
		p.Code, p.Detail = client.CodeTimeout, fmt.Sprintf("the rollout of %s has stalled: %s", r.To, r.Outcome)
	case fsm.RolloutRollingBack:
		p.Code, p.Detail = client.CodeTimeout, fmt.Sprintf("the rollback to %s has stalled: %s", r.From, r.Stuck)
		p.Hint = fmt.Sprintf("the rollback is still being retried; see: paceline group status %s", r.Group)
	case fsm.RolloutPaused:
		p.Code, p.Detail = client.CodeTimeout, fmt.Sprintf("the rollout of %s is paused and needs your decision", r.To)
	case fsm.RolloutSuperseded:
		p.Code, p.Detail = fsm.Conflict, fmt.Sprintf("the rollout of %s was superseded: %s", r.To, r.Outcome)
		p.Hint = "a later deploy keeps the settings of this deploy that it does not change; see what runs now: paceline rollout status " + r.Group
	case fsm.RolloutFailed:
		p.Detail = fmt.Sprintf("the rollout of %s failed", r.To)
	default:
		p.Detail = fmt.Sprintf("the rollout of %s was rolled back", r.To)
		p.Hint = cmp.Or(programRemedy(r), rolledBackLogsHint(r))
		if strings.HasPrefix(r.Outcome, fmt.Sprintf("run %d ", r.Run)) {
			p.Hint = fmt.Sprintf("to see the run's output: paceline runs logs %s %d", r.Group, r.Run)
		}
	}
	p.Detail = output.EscapeLines(p.Detail)
	return p
}

// narrator prints the progress of a rollout, each line once.
type narrator struct {
	out       io.Writer
	printed   map[string]bool
	printedAt map[string]time.Time
	// oldKeptServing is true as long as all instances of the old release have stayed healthy, and could get any request.
	oldKeptServing bool
	// share is the greatest share of traffic that the new release was seen with.
	share int
	// printedRun is the id of the run whose output was printed.
	printedRun int
	// output is that of a failed launch, and askedAbout the last instance whose output was requested.
	output           *logs.FailedOutput
	askedAbout       string
	hasPrintedOutput bool
}

func newNarrator(out *output.Printer, r *fsm.Rollout) *narrator {
	n := &narrator{out: out.Stdout, printed: map[string]bool{}, printedAt: map[string]time.Time{}, oldKeptServing: !r.State.Terminal()}
	if !out.ForPeople() {
		n.out = io.Discard
	}
	return n
}

// say prints a line, unless it has printed the same line before.
func (n *narrator) say(format string, args ...any) {
	if line := output.EscapeField(fmt.Sprintf(format, args...)); !n.printed[line] {
		n.printed[line] = true
		_, _ = fmt.Fprintln(n.out, line)
	}
}

// report prints the news in a group's status: first a headline, then the lines for the rollout's state.
func (n *narrator) report(st *client.GroupStatus) {
	r := st.Rollout
	if len(n.printed) == 0 && r.State != fsm.RolloutRollingBack {
		n.say("%s   %s", r.Title(), describePace(st))
		for _, change := range r.Changes {
			if strings.HasPrefix(change, "secret ") { // the user may not know of this change
				n.say("   with %s", change)
			}
		}
		if r.Supersedes > 0 {
			n.say("   supersedes rollout %d", r.Supersedes)
		}
	}
	n.share = max(n.share, r.Share)
	n.oldKeptServing = n.oldKeptServing && st.Desired > 0 && st.Healthy >= st.Desired && r.Replaced == 0
	switch r.State {
	case fsm.RolloutRunning:
		n.reportStage(r)
		if r.Watch.State == fsm.WatchComparing { // after a blue/green switch
			n.say("   %s", DescribeWatch(r))
		}
		n.reportProgress(st)
	case fsm.RolloutPaused:
		n.say("   %s; %s", r.Outcome, NextStepHint(r))
	case fsm.RolloutStalled:
		n.printOutput()
	case fsm.RolloutSucceeded:
		n.reportSuccess(r)
	case fsm.RolloutFailed, fsm.RolloutRollingBack, fsm.RolloutRolledBack:
		n.reportFailure(r)
	}
}

// describePace describes how many instances a rollout replaces, and how many at a time.
func describePace(st *client.GroupStatus) string {
	text, surge := format.Count(st.Desired, "instance"), st.Update.Surge(st.Desired)
	switch {
	case len(st.Rollout.Shares) > 0:
		return text + "; " + st.Rollout.DescribeStages()
	case st.Desired == 0 && st.MaxSize > 0 && !st.Rollout.IsFirst() && !st.Rollout.Rollback:
		return "the group has size 0, so one instance is started to test the version"
	case st.Desired == 0 || st.Rollout.From.IsZero():
		return text
	case st.EveryNode && surge == 0:
		return fmt.Sprintf("%s, %s at a time; the old instance stops first", text, format.Count(st.Update.MaxUnavailable, "node"))
	case slices.ContainsFunc(st.Volumes, func(v client.Volume) bool { return v.Attached }):
		return text + " with a volume; the old instance stops first"
	case surge == 0:
		return fmt.Sprintf("%s, %d at a time; the old instance stops first", text, st.Update.MaxUnavailable)
	case st.Update.MaxUnavailable > 0:
		return fmt.Sprintf("%s, up to %d extra and %d unavailable at a time", text, surge, st.Update.MaxUnavailable)
	case surge == 1:
		return text + ", 1 extra at a time"
	}
	return fmt.Sprintf("%s, %d extra at a time", text, surge)
}

// reportProgress prints the new version's launches that have failed or are not healthy yet, and how many are healthy.
func (n *narrator) reportProgress(st *client.GroupStatus) {
	r := st.Rollout
	for _, i := range st.Instances {
		why, _, _ := strings.Cut(i.Reason, fsm.OutputMarker)
		if i.Release() != r.To || i.LaunchedAt.Before(r.JudgedFrom) || why == "" {
			continue
		}

		switch {
		case i.State == fsm.Failed:
			n.say("   launch failed on %s: %s", i.Node, why)
		case i.State == fsm.Running && i.Health == fsm.Unknown:
			n.say("   an instance on %s is %s", i.Node, why)
		}
	}

	isMidway := r.Replaced != 0 && r.Replaced < st.Desired && !r.From.IsZero()
	if !isMidway {
		return
	}

	mayNotHaveBaked := r.Rollback || (mayOverlapBakes(st.Update) && r.Replaced > 1)
	if mayNotHaveBaked {
		n.say("   %d healthy, continuing", r.Replaced)
	} else {
		n.say("   %d healthy for %s, continuing", r.Replaced, st.Update.BakeOrDefault())
	}
}

// mayOverlapBakes reports whether instances after the first may replace old ones before they have baked.
func mayOverlapBakes(u fsm.Update) bool { return u.Bake == nil && u.MaxSurge == nil }

// reportSuccess prints the last line of a successful rollout.
func (n *narrator) reportSuccess(r *fsm.Rollout) {
	switch {
	case r.Outcome != "":
		n.say("   done; %s", r.Outcome)
	case r.From.IsZero():
		n.say("   %d of %[1]d healthy", r.Step)
	case r.Rollback || r.From.SameVersion(r.To) || r.Watch.State == fsm.WatchRolledBack:
		n.say("   %d of %[1]d replaced", r.Step)
	default:
		n.say("   %d of %[1]d replaced              to undo: paceline group rollback %s", r.Step, r.Group)
	}
}

// reportFailure prints why a rollout has failed, the failed instance's output, and the state of the rollback.
func (n *narrator) reportFailure(r *fsm.Rollout) {
	why, lastLine, hasLastLine := strings.Cut(errtext.Outcome(r.Outcome), fsm.OutputMarker)
	share := n.share
	isCanary := share > 0 && share < fsm.AllTraffic && r.NextShare() > 0
	if figures := CanaryFigures(r); isCanary && figures != "" {
		n.say("   canary   %d%% of requests   %s", share, figures)
	}
	if strings.Contains(why, "launches failed") {
		why = "stopped after " + why
	}
	n.say("%s   %s", r.Title(), why)
	if hasLastLine {
		n.say("     %s", lastLine)
	}
	n.printOutput()
	switch oldVersion := r.FromName(); {
	case r.Waiting != "":
		n.say("   waiting: %s", r.Waiting)
	case r.AsksAbout != 0: // the hint of the error tells the user how to decide
	case r.From.IsZero():
		n.say("there is no earlier version to roll back to, so the group keeps retrying this one")
	case r.State == fsm.RolloutRolledBack && n.oldKeptServing && isCanary:
		n.say("rolled back to %s, which kept serving %d%% of traffic throughout", oldVersion, fsm.AllTraffic-share)
	case r.State == fsm.RolloutRolledBack && n.oldKeptServing && r.ShareSince.IsZero():
		n.say("rolled back to %s, which kept serving throughout", oldVersion)
	case r.State == fsm.RolloutRolledBack:
		n.say("rolled back to %s", oldVersion)
	}
}

// fetchFailedOutput gives the narrator the output of the first failed launch, and of the newest one once the rollout no longer runs.
// It reads the first at once, because a log is removed with its instance.
func (f Follower) fetchFailedOutput(ctx context.Context, n *narrator, st *client.GroupStatus) {
	i := logs.NewestFailure(st.Instances, st.Rollout)
	if i == nil || i.ID == n.askedAbout || n.hasPrintedOutput {
		return
	}
	if n.output != nil && st.Rollout.State == fsm.RolloutRunning {
		return
	}

	n.askedAbout = i.ID
	if out := logs.ReadFailedOutput(ctx, f.Out, f.Client, i); out != nil {
		n.output = out
	}
}

// printOutput prints the output of the failed launch, once.
func (n *narrator) printOutput() {
	if n.output != nil && !n.hasPrintedOutput {
		n.output.Write(n.out, "   ")
		n.hasPrintedOutput = true
	}
}

// printRunFirst prints the output of a rollout's runFirst command until that ends, once for each run.
func (f Follower) printRunFirst(ctx context.Context, n *narrator, st client.GroupStatus) {
	rollout := *st.Rollout
	if rollout.Run == 0 || rollout.Run == n.printedRun {
		return
	}
	run, err := f.Client.GetRun(ctx, rollout.Group, rollout.Run, command.Strong)
	if err != nil || run.State.Unclaimed() {
		return
	}
	n.printedRun = run.ID
	endedBeforeRollout := run.State.Terminal() && run.EndedAt.Before(rollout.StartedAt)
	doneBeforeJudging := run.IsDone() && run.EndedAt.Before(rollout.JudgedFrom)
	if endedBeforeRollout || doneBeforeJudging { // the output belongs to an earlier attempt
		return
	}
	st.Rollout = &rollout
	if rollout.State != fsm.RolloutRunning {
		rollout.State = "" // the headline only: the outcome comes after the output
	}
	n.report(&st)
	n.say("   output of %s on %s:", run.Title(), output.Dash(run.Node))
	_ = (&logs.RunReader{Out: f.Out, Client: f.Client, Run: run}).Read(ctx, true) // the rollout's outcome reports a failure
}

// volumeWait limits how long a command follows a rollout that waits for a volume, because such a rollout never stalls.
type volumeWait struct {
	downSince time.Time
	// err says why following should end; nil while it should go on.
	err error
}

// observe reports a volume whose node is down. It sets err if a user must act, or if the node has been down for longer than the
// rollout's deadline.
func (w *volumeWait) observe(n *narrator, st *client.GroupStatus) {
	w.err = await.ErrVolumeBlocks(st)
	if w.err != nil {
		return
	}

	for _, v := range st.Volumes {
		if !v.Attached || !v.NodeDown {
			continue
		}
		if w.downSince.IsZero() {
			w.downSince = time.Now()
		}

		why := fmt.Sprintf("volume %s is on node %s, which is down", v.Title(), v.Node)
		n.say("   waiting: %s", why)
		if time.Since(w.downSince) > st.Update.DeadlineOrDefault() {
			w.err = &client.Problem{Title: "Volume", Code: client.CodeTimeout, Detail: "the rollout waits: " + why, Hint: "it continues when that node is back"}
		}
		return
	}
	w.downSince = time.Time{}
}

// rolledBackLogsHint names the command that shows a rolled-back version's output. Without --since, its instances are left
// out, because they have ended.
func rolledBackLogsHint(r *fsm.Rollout) string {
	return "check the instance logs: paceline logs " + r.Group + " --since " + r.StartedAt.UTC().Format(time.RFC3339)
}

package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/errtext"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// followRollout tells how a rollout goes until it has ended or needs a person. It fails
// unless the rollout reaches the wanted state. index is that of a state which has the rollout.
func (a *app) followRollout(ctx context.Context, c *client.Client, r *fsm.Rollout, index uint64, want fsm.RolloutState) error {
	n := a.newNarrator(r)
	redirect := &redirectWarning{client: c, out: a.Err}
	var volumes volumeWait
	read := func(ctx context.Context, opts ...client.Option) (*client.GroupStatus, error) {
		st, err := c.GroupStatus(ctx, r.Group, opts...)
		if err == nil && st.Rollout != nil && st.Rollout.ID > r.ID {
			st.Rollout, err = c.GetRollout(ctx, r.Group, r.ID, strong)
		}
		return st, err
	}
	_, err := client.WaitFor(ctx, index, read, func(st *client.GroupStatus) bool {
		if st.Rollout == nil || st.Rollout.ID != r.ID || st.Rollout.Revision < r.Revision { // this node is behind
			return false
		}
		r = st.Rollout
		if want == fsm.RolloutSucceeded {
			a.tellRunFirst(ctx, c, n, *st)
			redirect.warn(ctx, st)
		}
		a.noteFailure(ctx, c, n, st)
		n.tell(st)
		if r.State.Terminal() || r.NeedsPerson() {
			return true
		}

		volumes.observe(n, st)
		return volumes.err != nil
	})
	switch again := fmt.Sprintf("the rollout continues; to watch it: paceline rollout status %s --watch", r.Group); {
	case ctx.Err() != nil:
		return &client.Problem{Title: "Interrupted", Code: client.CodeTimeout, Detail: "stopped watching", Hint: cmp.Or(wayOn(r), again)}
	case err != nil:
		p := problemOf(err)
		if p.Code != fsm.NotFound {
			p.Hint = again
		}
		return &p
	case volumes.err != nil:
		return volumes.err
	}
	return a.concludeRollout(ctx, c, n, r, want)
}

// concludeRollout waits for the watch if --wait-watch is set, prints the rollout for programs, and returns its outcome.
func (a *app) concludeRollout(ctx context.Context, c *client.Client, n *narrator, r *fsm.Rollout, want fsm.RolloutState) (err error) {
	switch {
	case r.State != fsm.RolloutSucceeded:
	case a.waitsForWatch:
		r, err = a.followWatch(ctx, c, n, r)
	default:
		n.tellWatchContinues(r)
	}
	if err == nil && !a.human() {
		err = showOne(a, a.Out, rolloutView(a), r)
	}

	switch {
	case err != nil:
		return err
	case r.State != want:
		return errRollout(r)
	case a.waitsForWatch:
		return a.concludeWatch(ctx, c, n, r)
	}
	return nil
}

// errRollout is the error for a rollout that has not led where it should.
func errRollout(r *fsm.Rollout) error {
	p := &client.Problem{Title: "Rollout", Code: "rollout_failed", Hint: wayOn(r)}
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
	case fsm.RolloutFailed:
		p.Detail = fmt.Sprintf("the rollout of %s failed", r.To)
	default:
		p.Detail = fmt.Sprintf("the rollout of %s was rolled back", r.To)
		p.Hint = fmt.Sprintf("check the instance logs: paceline logs %s", r.Group)
		if strings.HasPrefix(r.Outcome, fmt.Sprintf("run %d ", r.Run)) {
			p.Hint = fmt.Sprintf("to see the run's output: paceline runs logs %s %d", r.Group, r.Run)
		}
	}
	p.Detail = clean(p.Detail)
	return p
}

// narrator tells the story of a rollout, each line once.
type narrator struct {
	out    io.Writer
	told   map[string]bool
	toldAt map[string]time.Time
	// served stays set while the release to go back to has had all its instances healthy.
	served bool
	// share is the greatest share of traffic that the new release was seen with.
	share int
	// toldRun is the id of the run whose output was printed.
	toldRun int
	// output is that of a failed launch, and askedAbout the last instance whose output was requested.
	output     *failedOutput
	askedAbout string
	toldOutput bool
}

func (a *app) newNarrator(r *fsm.Rollout) *narrator {
	n := &narrator{out: a.Out, told: map[string]bool{}, toldAt: map[string]time.Time{}, served: !r.State.Terminal()}
	if !a.human() {
		n.out = io.Discard
	}
	return n
}

func (n *narrator) say(format string, args ...any) {
	if line := cleanField(fmt.Sprintf(format, args...)); !n.told[line] {
		n.told[line] = true
		_, _ = fmt.Fprintln(n.out, line)
	}
}

// tell says what is new in a group's status.
func (n *narrator) tell(st *client.GroupStatus) {
	r := st.Rollout
	if len(n.told) == 0 && r.State != fsm.RolloutRollingBack {
		n.say("%s   %s", r.Title(), pace(st))
		for _, change := range r.Changes {
			if strings.HasPrefix(change, "secret ") { // nobody has typed it
				n.say("   with %s", change)
			}
		}
		if r.Supersedes > 0 {
			n.say("   supersedes rollout %d", r.Supersedes)
		}
	}
	n.share = max(n.share, r.Share)
	n.served = n.served && st.Desired > 0 && st.Healthy >= st.Desired && r.Replaced == 0
	switch r.State {
	case fsm.RolloutRunning:
		n.tellStage(r)
		if r.Watch.State == fsm.WatchComparing { // after a blue/green switch
			n.say("   %s", describeWatch(r))
		}
		n.tellProgress(st)
	case fsm.RolloutPaused:
		n.say("   %s; %s", r.Outcome, wayOn(r))
	case fsm.RolloutStalled:
		n.tellOutput()
	case fsm.RolloutSucceeded:
		n.tellSuccess(r)
	case fsm.RolloutFailed, fsm.RolloutRollingBack, fsm.RolloutRolledBack:
		n.tellFailure(r)
	}
}

// pace says how many instances are replaced, and how many at a time.
func pace(st *client.GroupStatus) string {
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

func (n *narrator) tellProgress(st *client.GroupStatus) {
	r := st.Rollout
	for _, i := range st.Instances {
		switch why, _, _ := strings.Cut(i.Reason, lastOutput); {
		case i.Release() != r.To || i.LaunchedAt.Before(r.JudgedFrom) || why == "":
		case i.State == fsm.Failed:
			n.say("   launch failed on %s: %s", i.Node, why)
		case i.State == fsm.Running && i.Health == fsm.Unknown:
			n.say("   an instance on %s is %s", i.Node, why)
		}
	}
	switch {
	case r.Replaced == 0 || r.Replaced >= st.Desired || r.From.IsZero():
	case r.Rollback, mayOverlapBakes(st.Update) && r.Replaced > 1:
		n.say("   %d healthy, continuing", r.Replaced)
	default:
		n.say("   %d healthy for %s, continuing", r.Replaced, st.Update.BakeOrDefault())
	}
}

// mayOverlapBakes reports whether instances after the first may replace old ones before they have baked.
func mayOverlapBakes(u fsm.Update) bool { return u.Bake == nil && u.MaxSurge == nil }

func (n *narrator) tellSuccess(r *fsm.Rollout) {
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

// lastOutput stands before the last line of an instance's output, in the reasons from servers of earlier releases.
const lastOutput = fsm.OutputMarker

func (n *narrator) tellFailure(r *fsm.Rollout) {
	why, output, printed := strings.Cut(errtext.Outcome(r.Outcome), lastOutput)
	share := n.share
	isCanary := share > 0 && share < fsm.AllTraffic && r.NextShare() > 0
	if figures := comparison(r); isCanary && figures != "" {
		n.say("   canary   %d%% of requests   %s", share, figures)
	}
	if strings.Contains(why, "launches failed") {
		why = "stopped after " + why
	}
	if n.say("%s   %s", r.Title(), why); printed {
		n.say("     %s", output)
	}
	n.tellOutput()
	switch back := r.FromName(); {
	case r.Waiting != "":
		n.say("   waiting: %s", r.Waiting)
	case r.AsksAbout != 0:
	case r.From.IsZero():
		n.say("there is no earlier version to roll back to, so the group keeps retrying this one")
	case r.State == fsm.RolloutRolledBack && n.served && isCanary:
		n.say("rolled back to %s, which kept serving %d%% of traffic throughout", back, fsm.AllTraffic-share)
	case r.State == fsm.RolloutRolledBack && n.served && r.ShareSince.IsZero():
		n.say("rolled back to %s, which kept serving throughout", back)
	case r.State == fsm.RolloutRolledBack:
		n.say("rolled back to %s", back)
	}
}

package await

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/errtext"
)

// Group waits until a group has its desired number of healthy or completed instances, of a release if one is given. It fails
// as soon as waiting is of no use, and returns at once if span is 0.
func Group(ctx context.Context, out *output.Printer, c *client.Client, name string, release fsm.Release, span time.Duration, index uint64) error {
	if span == 0 {
		return nil
	}
	if err := checkNodeLabels(ctx, c, name); err != nil {
		return err
	}

	w := &groupWait{client: c, name: name, release: release}
	err := Until(ctx, out, span, index, w.read, w.isOver, w.describe)
	switch {
	case err != nil || w.failure != nil:
	case w.hasCompleted:
		out.Notef("group %s has completed", name)
	case w.wasUnproven:
		out.Notef("group %s has no health check; its instances have stayed up for a few seconds", name)
	}
	return cmp.Or(w.failure, err)
}

// groupWait is the state of one call of [Group].
type groupWait struct {
	client  *client.Client
	name    string
	release fsm.Release
	// unproven is how much longer instances without a health check must run before they count as healthy.
	unproven    time.Duration
	wasUnproven bool
	// hasCompleted is true if the group has no instance because its work is done.
	hasCompleted bool
	block        volumeBlock
	// failure says why the group will not become healthy.
	failure error
}

// read blocks until the group changes. If the mere passing of time can end the wait, it blocks only for that time.
func (w *groupWait) read(ctx context.Context, opts ...client.Option) (*client.GroupStatus, error) {
	switch {
	case w.unproven > 0:
		opts = append(opts, client.WithFilter("wait", w.unproven.String()))
	case !w.block.since.IsZero():
		opts = append(opts, client.WithFilter("wait", volumeGrace.String()))
	}
	return w.client.GroupStatus(ctx, w.name, opts...)
}

// isOver records a status, and reports whether the wait has succeeded or failed.
func (w *groupWait) isOver(st *client.GroupStatus) bool {
	w.unproven = time.Duration(st.UnprovenMs) * time.Millisecond
	w.wasUnproven = w.wasUnproven || w.unproven > 0
	w.hasCompleted = st.Completed > 0 && st.Current == 0 && st.Desired > 0
	w.failure = cmp.Or(errIfAbandoned(st, w.release), w.block.observe(st))

	hasRelease := w.release.IsZero() || st.Version == w.release.Version
	return w.failure != nil || (st.Converged && w.unproven == 0 && hasRelease)
}

// describe says what is still missing.
func (w *groupWait) describe(st *client.GroupStatus) string {
	if st.UnprovenMs > 0 {
		return "group " + w.name + " has no health check; waiting until its instances have run for a few seconds"
	}
	return "group " + w.name + ": " + st.Explanation
}

// checkNodeLabels fails if a group wants instances, but neither a node nor a pool has its node labels. It returns
// nil if a read fails, because that proves nothing.
func checkNodeLabels(ctx context.Context, c *client.Client, name string) error {
	g, err := c.GetGroup(ctx, name, command.Strong)
	if err != nil || len(g.NodeLabels) == 0 || g.Desired == 0 {
		return nil
	}

	inAnyZone := fsm.Group{NodeLabels: g.NodeLabels}
	for n, err := range client.Pages(ctx, c.ListNodes, command.Strong) {
		if err != nil || inAnyZone.Allows(&n) {
			return nil
		}
	}
	for p, err := range client.Pages(ctx, c.ListPools, command.Strong) {
		if err != nil {
			break
		}
		if inAnyZone.Allows(&fsm.Node{Labels: p.Labels}) {
			return nil
		}
	}
	return fsm.Errorf(fsm.Conflict, "group", name, "cannot be placed: no node has the labels %s", strings.Join(g.NodeSelector(), ",")).
		WithHint("the group keeps these labels, and running instances stay where they are; compare with: paceline node list -o wide")
}

// errIfAbandoned returns an error if a group will never run a release: its rollout has failed or was rolled back, or a later rollout
// has replaced it. A group's first rollout has no From, and does not count as abandoned: there is no release to return to.
func errIfAbandoned(st *client.GroupStatus, release fsm.Release) error {
	r := st.Rollout
	switch {
	case r == nil || release.IsZero() || r.ID < release.Rollout:
		return nil
	case r.To == release && !r.From.IsZero() && (r.State == fsm.RolloutRolledBack || r.State == fsm.RolloutFailed):
		return fmt.Errorf("group %s stopped the rollout of %s: %s", st.Group, release, output.EscapeField(errtext.Outcome(r.Outcome)))
	case r.ID > release.Rollout && !release.SameVersion(fsm.Release{Template: st.Template, Version: st.Version}):
		return ErrMovedOn(st.Group, st.Template, st.Version)
	}
	return nil
}

// ErrMovedOn is the error for a group that someone else has updated to another version meanwhile.
func ErrMovedOn(group, template string, version int) error {
	return fsm.Errorf(fsm.Conflict, "group", group, "has since been updated to %s v%d", template, version)
}

// ErrVolumeBlocks is the error for a group that cannot launch its instance until a user acts; nil for other groups.
func ErrVolumeBlocks(st *client.GroupStatus) error {
	for _, v := range st.Volumes {
		if v.Attached && v.State == client.VolumeMissing {
			detail := fmt.Sprintf("group %s cannot start an instance, because volume %s is missing: %s", st.Group, v.Title(), output.OneLine(v.Reason))
			return &client.Problem{Title: "Volume", Code: client.CodeTimeout, Detail: detail, Hint: "see where its copies are: paceline volume get " + v.Title()}
		}
		if v.Held != "" {
			detail := fmt.Sprintf("group %s is held: %s", st.Group, output.OneLine(v.Held))
			return &client.Problem{Title: "Volume", Code: client.CodeTimeout, Detail: detail, Hint: HeldHint(st.Group)}
		}
	}
	return nil
}

// volumeGrace is how long a wait for a group tolerates a volume that blocks it. A write to the group makes the
// volume's node look again, so one that was just put back is missing for another moment.
const volumeGrace = 2 * time.Second

// volumeBlock ends the wait for a group whose instance cannot start until a user acts.
type volumeBlock struct {
	// since is zero while nothing blocks the group.
	since time.Time
}

// observe returns an error once the group has been blocked for volumeGrace.
func (b *volumeBlock) observe(st *client.GroupStatus) error {
	err := ErrVolumeBlocks(st)
	switch {
	case err == nil || st.Converged || st.Desired == 0:
		b.since = time.Time{}
	case b.since.IsZero():
		b.since = time.Now()
	case time.Since(b.since) >= volumeGrace:
		return err
	}
	return nil
}

// HeldHint says what to do about a group that is held, because its version may not fit its volume's data.
func HeldHint(group string) string {
	return "deploy the version that fits the data, or start this one: paceline group restart " + group
}

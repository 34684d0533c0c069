package volumecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/text/format"
)

const (
	// movePoll is the pause between reads. The progress of a copy is not in the state, so no read can block for it.
	movePoll = 250 * time.Millisecond
	// moveLogEvery is how often progress is printed without a terminal.
	moveLogEvery = 10 * time.Second
	// movePatience is how long a move may show no change, and how long its instance may take to become healthy.
	movePatience = 10 * time.Minute
	// outagePatience is how long the cluster may fail to respond to a command that follows a move.
	outagePatience = 2 * time.Minute
)

func volumeMove(env *command.Env) *cobra.Command {
	var detach, cancel, force bool
	var wait *time.Duration
	cmd := env.Verb("move GROUP/NAME [NODE]", "Move a group's volumes to another node, with their data",
		"paceline volume move db/data n2\npaceline volume move db/data n2 --detach\npaceline volume move db/data --cancel", command.Args(cobra.RangeArgs(1, 2)),
		func(ctx context.Context, c *client.Client, args []string) error {
			group, name, err := splitVolume(args[0])
			switch {
			case err != nil:
				return err
			case cancel && (len(args) > 1 || detach || force || *wait > 0):
				return &exit.UsageError{Text: "--cancel takes only the volume", Hint: "paceline volume move " + args[0] + " --cancel"}
			case cancel:
				return cancelMove(ctx, env.Out, c, group, name)
			case len(args) < 2:
				return &exit.UsageError{Text: "missing argument: NODE", Hint: "see the nodes: paceline node list"}
			case detach && *wait > 0:
				return exit.Usagef("--wait cannot be used with --detach")
			}

			v, err := c.MoveVolume(ctx, group, name, client.MoveVolumeRequest{Node: args[1], Force: force})
			if err != nil {
				return err
			}
			if detach {
				return output.Show(env.Out, volumeView(env.Out), v)
			}

			w := &moveWatch{out: env.Out, c: c, to: args[1], began: v, volume: v}
			return w.run(ctx, cmp.Or(*wait, await.NoTimeLimit))
		})
	cmd.Long = `Move all volumes of a group to another node, and follow the move until the instance is healthy there.
Groups that share any of them move too, with their own volumes.

The files are copied while the instance runs. It is then stopped, the rest is copied and verified, and it starts on the
new node. The old directory is kept as a retired copy until you delete it. Ctrl-C stops watching; the move continues.
Repeat the command to follow the move again, or to resume one that has failed.

Exit codes: 0 the instance is healthy on the new node, 1 the move failed, 3 it makes no progress, the instance is
not healthy in time or watching was interrupted, 5 the move was refused or canceled, or the volume was replaced.`
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "return immediately instead of watching the move")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "give up a move that has not switched to its target yet")
	cmd.Flags().BoolVar(&force, "force", false, "begin the move even if the node seems to lack the disk space")
	wait = await.Flag(cmd, "the instance is healthy on the new node")
	cmd.Flags().Lookup("wait").NoOptDefVal = await.ToEnd
	return env.Complete(cmd, volumeNames, command.NodeNames)
}

func cancelMove(ctx context.Context, out *output.Printer, c *client.Client, group, name string) error {
	v, err := c.CancelVolumeMove(ctx, group, name)
	if err != nil {
		return err
	}
	return sayOrShow(out, v, "the move was canceled; volume %s stays on node %s", v.Title(), v.Node)
}

// sayOrShow prints a sentence for people, and the volume for programs.
func sayOrShow(out *output.Printer, v *client.Volume, format string, args ...any) error {
	if !out.ForPeople() {
		return output.Show(out, volumeView(out), v)
	}
	return out.Say(format, args...)
}

// describeMove describes the target, the phase and the progress of a volume's move.
func describeMove(v *client.Volume) string {
	m := v.Move
	text := "to node " + m.To + ": " + movePhase(m)
	if v.Progress != nil {
		text += "; " + moveProgress(v.Progress)
	}
	return text
}

func movePhase(m *fsm.VolumeMove) string {
	switch {
	case m.Phase == fsm.MoveFailed:
		return "failed: " + output.OneLine(m.Reason)
	case m.Phase == fsm.MoveWaiting:
		return "waiting for the group's runs to end, or for volumes that move with it"
	case m.Phase == fsm.MoveFrozen:
		return "stopping the instance and copying the rest"
	case m.Reason != "":
		return "copying again, after: " + output.OneLine(m.Reason)
	}
	return "copying while the instance runs"
}

func moveProgress(p *client.VolumeProgress) string {
	done := format.Bytes(p.Bytes)
	if p.TotalBytes > 0 {
		done += fmt.Sprintf(" of %s (%d%%)", format.Bytes(p.TotalBytes), min(p.Bytes*100/p.TotalBytes, 100))
	}
	return fmt.Sprintf("pass %d: %s, %s transferred", p.Pass, done, format.Bytes(p.CopiedBytes))
}

func failedMoveHint(v *client.Volume) string {
	return fmt.Sprintf("fix the cause and resume the move: paceline volume move %s %s; or give it up: paceline volume move %[1]s --cancel", v.Title(), v.Move.To)
}

// moveWatch follows one move to its end.
type moveWatch struct {
	out *output.Printer
	c   *client.Client
	to  string
	// began is the volume as the request for the move left it, and volume as it was last read.
	began, volume *client.Volume

	phase, progress     string // as last seen
	changedAt, loggedAt time.Time
}

// run follows a move until the instance is healthy on the target, for at most limit.
func (w *moveWatch) run(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	from := w.volume.Node
	err := w.awaitSwitch(ctx)
	w.out.Progress("")
	if err == nil {
		err = w.awaitInstance(ctx)
	}

	switch {
	case err == nil:
		return w.conclude(from)
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return w.errGaveUp(fmt.Sprintf("timed out after %s: %s", limit, w.phase))
	case ctx.Err() != nil:
		return w.errGaveUp("stopped watching")
	}
	return err
}

// errGaveUp returns the error for a command that stops waiting while the move continues.
func (w *moveWatch) errGaveUp(detail string) error {
	hint := fmt.Sprintf("the move continues; to watch it: paceline volume move %s %s", w.volume.Title(), w.to)
	if w.volume.Node == w.to {
		hint = fmt.Sprintf("the volume is on node %s now; see: paceline group status %s", w.to, w.volume.Group)
	}
	return &client.Problem{Title: "Timeout", Code: client.CodeTimeout, Detail: detail, Hint: hint}
}

// awaitSwitch polls until the volume is on the target. It fails if the move was canceled, has failed or makes no progress.
func (w *moveWatch) awaitSwitch(ctx context.Context) error {
	if w.volume.Move != nil {
		w.say("moving the volumes of group %s from node %s to %s", w.volume.Group, w.volume.Node, w.to)
	}

	for {
		v := w.volume
		if err := w.checkSameData(v); err != nil {
			return err
		}

		switch {
		case v.Node == w.to:
			return nil
		case v.Move == nil || v.Move.To != w.to:
			return fsm.Errorf(fsm.Conflict, "volume", v.Title(), "is no longer moving to node %s: the move was canceled", w.to).
				WithHint("see: paceline volume get %s", v.Title())
		case v.Move.Phase == fsm.MoveFailed:
			detail := fmt.Sprintf("the move failed, so volume %s stays on node %s: %s", v.Title(), v.Node, output.OneLine(v.Move.Reason))
			return &client.Problem{Title: "Move", Code: "move_failed", Detail: detail, Hint: failedMoveHint(v)}
		}

		w.showProgress()
		if time.Since(w.changedAt) > movePatience {
			return w.errGaveUp(fmt.Sprintf("the move has made no progress for %s: %s", movePatience, w.phase))
		}

		async.Sleep(ctx, movePoll)
		if err := despiteOutage(ctx, func() error { return w.read(ctx) }); err != nil {
			return err
		}
	}
}

// checkSameData fails if an abandon or an adoption has replaced the volume's data during the move. Both can put the volume on the
// target too, and an adopted partial copy even has the move's generation.
func (w *moveWatch) checkSameData(v *client.Volume) error {
	var what string
	switch {
	case !v.AdoptedAt.IsZero() && !v.AdoptedAt.Equal(w.began.AdoptedAt):
		what = "was replaced by an adopted copy, which may lack data"
	case v.ID != w.began.ID:
		what = "was abandoned or deleted, and no longer has its data"
	default:
		return nil
	}
	return fsm.Errorf(fsm.Conflict, "volume", v.Title(), "%s", what).WithHint("see its copies: paceline volume get %s", v.Title())
}

// checkStillOnTarget fails if the volume has been replaced or moved again since the switch.
func (w *moveWatch) checkStillOnTarget(st *client.GroupStatus) error {
	var v client.Volume
	for _, each := range st.Volumes {
		if each.Name == w.began.Name {
			v = each
		}
	}
	v.Group, v.Name = w.began.Group, w.began.Name // a deleted one is not listed

	if err := w.checkSameData(&v); err != nil {
		return err
	}
	if v.Node != w.to {
		return fsm.Errorf(fsm.Conflict, "volume", v.Title(), "has moved on to node %s", v.Node).WithHint("see: paceline volume get %s", v.Title())
	}
	return nil
}

// read reads the volume with strong consistency. A node that is behind would not know the move, which would look canceled.
func (w *moveWatch) read(ctx context.Context) error {
	v, err := w.c.GetVolume(ctx, w.volume.Group, w.volume.Name, command.Strong)
	if err == nil {
		w.volume = v
	}
	return err
}

// despiteOutage repeats a read while the cluster has no leader or no node responds, for a limited time.
func despiteOutage(ctx context.Context, read func() error) error {
	deadline := time.Now().Add(outagePatience)
	for {
		err := read()
		isOutage := err != nil && (exit.CodeOf(err) == exit.NoLeader || exit.CodeOf(err) == exit.Timeout)
		if !isOutage || ctx.Err() != nil || time.Now().After(deadline) {
			return err
		}
		async.Sleep(ctx, movePoll)
	}
}

// awaitInstance waits until the group that mounts the volume is healthy again.
func (w *moveWatch) awaitInstance(ctx context.Context) error {
	if !w.volume.Attached {
		return nil
	}

	deadline := time.Now().Add(movePatience)
	for {
		var st *client.GroupStatus
		err := despiteOutage(ctx, func() (err error) {
			st, err = w.c.GroupStatus(ctx, w.volume.Group, command.Strong)
			return err
		})
		if err != nil {
			return command.IgnoreNotFound(err)
		}
		if err := w.checkStillOnTarget(st); err != nil {
			return err
		}
		if st.Healthy+st.Completed >= st.Desired && st.UnprovenMs == 0 {
			return nil
		}

		w.showPhase("starting the instance on node " + w.to)
		if err := await.ErrVolumeBlocks(st); err != nil {
			return err
		}
		if time.Now().After(deadline) {
			return w.errGaveUp(fmt.Sprintf("the instance is not healthy after %s: %s", movePatience, output.EscapeField(st.Explanation)))
		}
		async.Sleep(ctx, movePoll)
	}
}

// conclude prints the result of a move that began on the node from.
func (w *moveWatch) conclude(from string) error {
	v := w.volume
	if from == w.to {
		return sayOrShow(w.out, v, "volume %s is on node %s", v.Title(), w.to)
	}

	w.say("the copy on node %s is kept, unused; to delete it: paceline volume delete %s --copy %[1]s", from, v.Title())
	return sayOrShow(w.out, v, "volume %s has moved to node %s", v.Title(), w.to)
}

func (w *moveWatch) say(format string, args ...any) {
	if w.out.ForPeople() {
		w.out.Progress("")
		_, _ = fmt.Fprintln(w.out.Stdout, output.EscapeField(fmt.Sprintf(format, args...)))
	}
}

func (w *moveWatch) showPhase(phase string) {
	if phase != w.phase {
		w.phase, w.changedAt = phase, time.Now()
		w.say("   %s", phase)
	}
}

// showProgress redraws one line on a terminal, and elsewhere prints one from time to time.
func (w *moveWatch) showProgress() {
	w.showPhase(movePhase(w.volume.Move))
	if w.volume.Progress == nil {
		return
	}

	progress := moveProgress(w.volume.Progress) + ", " + format.Count(int(w.volume.Progress.Files), "file")
	if progress == w.progress {
		return
	}
	w.progress, w.changedAt = progress, time.Now()

	switch {
	case output.IsTerminal(w.out.Stderr):
		w.out.Progress("   %s", progress)
	case w.out.ForPeople() && time.Since(w.loggedAt) >= moveLogEvery:
		w.loggedAt = time.Now()
		w.out.Notef("   %s", progress)
	}
}

package follow

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
)

// WaitWatchFlag adds --wait-watch to a command that follows rollouts. Call it after DetachFlag.
func WaitWatchFlag(cmd *cobra.Command) {
	waitsForWatch := cmd.Flags().Bool("wait-watch", false,
		"also wait for the watch that follows the rollout; exit with code 1 if it rolls back or reports harm")

	run := cmd.RunE
	cmd.RunE = func(c *cobra.Command, args []string) error {
		detach, _ := c.Flags().GetBool("detach") // not every command has it
		if detach && *waitsForWatch {
			return exit.Usagef("--detach and --wait-watch cannot be combined")
		}
		return run(c, args)
	}
}

// WatchedRollout returns the rollout whose watch explains r. That is the previous rollout if its failed watch has begun the rollback
// r, and otherwise r itself.
func WatchedRollout(ctx context.Context, c *client.Client, r *fsm.Rollout, opts ...client.Option) (*fsm.Rollout, error) {
	if r == nil || !r.Rollback {
		return r, nil
	}

	before, err := c.GetRollout(ctx, r.Group, r.ID-1, opts...)
	if err != nil || before.Watch.State != fsm.WatchRolledBack {
		return r, command.IgnoreNotFound(err)
	}
	return before, nil
}

// AwaitCurrentWatch is --wait-watch for a command that has begun no rollout, such as a deploy that is run again.
// It returns the outcome of the watch of the version that the group runs, unless that has been turned off.
func (f Follower) AwaitCurrentWatch(ctx context.Context, group string) error {
	if !f.WaitsForWatch {
		return nil
	}

	st, err := f.Client.GroupStatus(ctx, group, command.Strong)
	if err != nil {
		return err
	}
	r := st.Rollout
	if r == nil || r.State != fsm.RolloutSucceeded || r.Watch.State == fsm.WatchEnded {
		return nil
	}

	n := newNarrator(f.Out, r)
	n.out = f.Out.Stderr
	r, err = f.followWatch(ctx, n, r)
	if err != nil {
		return err
	}
	return f.concludeWatch(ctx, n, r)
}

// followWatch reports the states of a rollout's watch, and returns the rollout once the watch has ended.
func (f Follower) followWatch(ctx context.Context, n *narrator, r *fsm.Rollout) (*fsm.Rollout, error) {
	n.reportWatch(r)
	if !r.Watch.State.Active() {
		return r, nil
	}

	read := func(ctx context.Context, opts ...client.Option) (*fsm.Rollout, error) {
		return f.Client.GetRollout(ctx, r.Group, r.ID, append(opts, command.Strong)...)
	}
	_, err := client.WaitFor(ctx, 0, read, func(now *fsm.Rollout) bool {
		if now.Watch.State != r.Watch.State {
			n.reportWatch(now)
		}
		r = now
		return !r.Watch.State.Active()
	})
	if err == nil {
		return r, nil
	}

	p := exit.ProblemOf(err)
	if ctx.Err() != nil {
		p = client.Problem{Title: "Interrupted", Code: client.CodeTimeout, Detail: "stopped waiting for the watch"}
	}
	if p.Code != fsm.NotFound {
		p.Hint = "the watch continues; " + waitWatchHint(r)
	}
	return nil, &p
}

// concludeWatch waits for the rollback that an ended watch has begun, and returns the watch's outcome as an error.
func (f Follower) concludeWatch(ctx context.Context, n *narrator, r *fsm.Rollout) error {
	p := &client.Problem{Title: "Rollout", Code: "rollout_failed"}
	switch r.Watch.State {
	case fsm.WatchRolledBack:
		err := f.awaitRollback(ctx, n, r)
		if err != nil {
			return err
		}
		p.Detail = fmt.Sprintf("%s was rolled back after its rollout", r.To)
		p.Hint = rolledBackLogsHint(r)
	case fsm.WatchReported:
		p.Detail = fmt.Sprintf("%s shows signs of harm: %s", r.To, r.Watch.Outcome)
		p.Hint = hintAfterHarm(r)
	case fsm.WatchEnded:
		p.Code = fsm.Conflict
		p.Detail = fmt.Sprintf("the watch of %s ended early: %s", r.To, r.Watch.Outcome)
		p.Hint = "see: paceline rollout list " + r.Group
	default:
		return nil
	}

	p.Detail = output.EscapeLines(p.Detail)
	return p
}

// awaitRollback waits until the rollback that the watch of r has begun has ended. It fails if that stalls.
func (f Follower) awaitRollback(ctx context.Context, n *narrator, r *fsm.Rollout) error {
	read := func(ctx context.Context, opts ...client.Option) (*fsm.Rollout, error) {
		return f.Client.GetRollout(ctx, r.Group, r.ID+1, append(opts, command.Strong)...)
	}
	rollback, err := client.WaitFor(ctx, 0, read, func(rollback *fsm.Rollout) bool {
		return rollback.State.Terminal() || rollback.State == fsm.RolloutPaused || rollback.NeedsPerson()
	})

	hint := "see: paceline rollout status " + r.Group
	switch {
	case ctx.Err() != nil:
		return &client.Problem{Title: "Interrupted", Code: client.CodeTimeout, Detail: "stopped waiting for the rollback", Hint: hint}
	case err != nil:
		return err
	case !rollback.State.Terminal():
		detail := fmt.Sprintf("the rollback to %s is %s: %s", rollback.To, rollback.State, rollback.Outcome)
		return &client.Problem{Title: "Rollout", Code: client.CodeTimeout, Detail: output.EscapeLines(detail), Hint: hint}
	case rollback.State == fsm.RolloutSucceeded:
		n.say("rolled back to %s", r.FromName())
	}
	return nil
}

// reportWatch prints the state of a watch. A watch may enter a state several times, and each is printed.
func (n *narrator) reportWatch(r *fsm.Rollout) {
	for _, line := range []string{DescribeWatch(r), WatchFigures(r)} {
		if line != "" {
			_, _ = fmt.Fprintln(n.out, "   "+output.EscapeField(line))
		}
	}
}

// reportUnawaitedWatch prints, for a user without --wait-watch, how long the watch continues, or its result if it has ended.
func (n *narrator) reportUnawaitedWatch(r *fsm.Rollout) {
	if !r.Watch.State.Active() {
		n.reportWatch(r)
		return
	}
	n.say("   the watch continues for %s; %s", watchLeft(r), waitWatchHint(r))
}

// watchLeft is how long a watch had left when it entered its state. It does not depend on this machine's clock.
func watchLeft(r *fsm.Rollout) time.Duration {
	return max(r.Watch.Until.Sub(r.Watch.Since), 0).Round(time.Second)
}

// DescribeWatch describes the state and the outcome of a rollout's watch; "" if there is none.
func DescribeWatch(r *fsm.Rollout) string {
	var text string
	switch r.Watch.State {
	case "":
		return ""
	case fsm.WatchWatching:
		text = "watching " + r.To.String()
		if !r.Watch.Until.IsZero() { // a blue/green rollout is watched before it has succeeded
			text += " until " + r.Watch.Until.Local().Format(time.TimeOnly)
		}
	case fsm.WatchComparing:
		text = fmt.Sprintf("comparing %s with one instance of %s", r.To, r.FromName())
	case fsm.WatchPassed:
		text = fmt.Sprintf("%s passed its watch", r.To)
	case fsm.WatchRolledBack:
		text = fmt.Sprintf("%s failed its watch", r.To)
	case fsm.WatchReported:
		text = fmt.Sprintf("%s shows signs of harm", r.To)
	default:
		text = fmt.Sprintf("the watch of %s ended early", r.To)
	}

	if r.Watch.Outcome == "" {
		return text
	}
	return text + ": " + r.Watch.Outcome
}

// WatchFigures puts the measurements behind a watch's state side by side; "" unless both versions have one.
func WatchFigures(r *fsm.Rollout) string {
	if r.Watch.Old.Requests == 0 {
		return ""
	}
	return compareMeasurements(r.Watch.New, r.Watch.Old, r.FromName())
}

// HintAfterWatch names the next command for a watch that is active or has found harm; "" otherwise.
func HintAfterWatch(r *fsm.Rollout) string {
	switch {
	case r.Watch.State.Active():
		return waitWatchHint(r)
	case r.Watch.State == fsm.WatchReported:
		return hintAfterHarm(r)
	}
	return ""
}

func waitWatchHint(r *fsm.Rollout) string {
	return fmt.Sprintf("to wait for its end: paceline rollout status %s --wait-watch", r.Group)
}

// hintAfterHarm returns the hint for a watch that has found harm. It suggests no rollback after a restart or a new secret value,
// because that would change the version.
func hintAfterHarm(r *fsm.Rollout) string {
	hint := "check the instance logs: paceline logs " + r.Group
	if r.From.SameVersion(r.To) {
		return hint
	}
	return hint + "; to roll back: paceline group rollback " + r.Group
}

// Package rolloutcmd has the command rollout, and the verbs of group that steer a rollout.
package rolloutcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/follow"
	"github.com/pacelinehq/paceline/cmd/cli/groupflags"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/errtext"
)

// Command makes `paceline rollout`.
func Command(env *command.Env) *cobra.Command {
	cmd := command.Noun("rollout", "Inspect rollouts; to promote, pause or roll back, see `paceline group`", rolloutList(env), rolloutGet(env), rolloutStatus(env))
	cmd.RunE = func(c *cobra.Command, args []string) error {
		if len(args) > 0 && slices.Contains([]string{"promote", "pause", "resume", "rollback", "restart"}, args[0]) {
			return &exit.UsageError{Text: args[0] + " is a subcommand of `paceline group`", Hint: "paceline group " + strings.Join(args, " ")}
		}
		return command.RunNoun(c, args)
	}
	return cmd
}

func rolloutList(env *command.Env) *cobra.Command {
	cmd := command.ListVerb(env, "list [GROUP]", "List a group's rollouts, or the latest rollout of each group", "paceline rollout list\npaceline rollout list web -o wide",
		command.Args(cobra.MaximumNArgs(1)), follow.RolloutView(env.Out),
		func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[fsm.Rollout], error) {
			if len(args) == 0 {
				return c.AllRollouts(ctx, opts...)
			}
			return c.Rollouts(ctx, args[0], opts...)
		})
	return env.Complete(command.WithWatch(cmd), command.GroupNames)
}

func rolloutGet(env *command.Env) *cobra.Command {
	cmd := env.Verb("get GROUP ID", "Show a rollout", "paceline rollout get web 3 -o yaml", command.Exactly(2),
		command.Showing(env.Out, follow.RolloutView(env.Out), func(ctx context.Context, c *client.Client, args []string) (*fsm.Rollout, error) {
			id, err := strconv.Atoi(args[1])
			if err != nil {
				return nil, &exit.UsageError{Text: "invalid rollout ID " + strconv.Quote(args[1]), Hint: "see: paceline rollout list " + args[0]}
			}
			return c.GetRollout(ctx, args[0], id)
		}))
	return env.Complete(cmd, command.GroupNames, rolloutIDs)
}

func rolloutStatus(env *command.Env) *cobra.Command {
	var watch bool
	var cmd *cobra.Command
	cmd = env.Verb("status GROUP", "Show the progress of a group's latest rollout",
		"paceline rollout status web\npaceline rollout status web --watch\npaceline rollout status web --wait-watch", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			f := follow.New(env.Out, c, cmd)
			var meta client.Meta
			opts := []client.Option{client.Capture(&meta)}
			if watch || f.WaitsForWatch { // a node that is behind would report the success of the rollout before
				opts = append(opts, command.Strong)
			}
			st, err := c.GroupStatus(ctx, args[0], opts...)
			if err != nil {
				return err
			}

			watched, err := follow.WatchedRollout(ctx, c, st.Rollout, opts...)
			switch {
			case err != nil:
				return err
			case st.Rollout == nil:
				return fsm.Errorf(fsm.NotFound, "group", args[0], "has no rollouts yet")
			case f.WaitsForWatch:
				return f.Follow(ctx, watched, meta.Index, fsm.RolloutSucceeded)
			case watch:
				return f.Follow(ctx, st.Rollout, meta.Index, fsm.RolloutSucceeded)
			case !env.Out.ForPeople():
				return output.Show(env.Out, follow.RolloutView(env.Out), st.Rollout)
			}
			return showRollout(env.Out, st, watched)
		})
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "watch until the rollout finishes; exit with code 1 if it fails, 3 if it stalls")
	follow.WaitWatchFlag(cmd)
	return env.Complete(cmd, command.GroupNames)
}

// showRollout prints a group's latest rollout. The lines about the watch come from watched; see [follow.WatchedRollout].
func showRollout(out *output.Printer, st *client.GroupStatus, watched *fsm.Rollout) error {
	r := st.Rollout
	var lines [][2]string
	line := func(label, text string) { lines = append(lines, [2]string{label, text}) }
	line("rollout", fmt.Sprintf("%d of group %s: %s", r.ID, r.Group, r.Title()))
	line("started", fmt.Sprintf("%s ago by %s: %s", out.Age(r.StartedAt), output.Dash(r.Actor), r.Reason))
	for _, change := range r.Changes {
		line("changes", change)
	}
	line("state", string(r.State))
	line("why", errtext.Outcome(r.Outcome))
	line("stuck", r.Stuck)
	line("stages", r.DescribeStages())
	if r.Share > 0 {
		line("share", fmt.Sprintf("%d%% of traffic for the last %s", r.Share, out.Age(r.ShareSince)))
	}
	line("measured", follow.CanaryFigures(r))
	line("waiting", r.Waiting)
	if !r.State.Terminal() {
		line("replaced", fmt.Sprintf("%d of %d", min(r.Replaced, st.Desired), st.Desired))
		line("now", st.Explanation)
	}
	line("watch", follow.DescribeWatch(watched))
	line("compared", follow.WatchFigures(watched))
	line("next", cmp.Or(follow.NextStepHint(r), follow.HintAfterWatch(r)))
	_, err := fmt.Fprint(out.Stdout, output.Labeled(11, lines))
	return err
}

// GroupVerbs returns the verbs of `paceline group` that begin or change a rollout.
func GroupVerbs(env *command.Env) []*cobra.Command {
	return []*cobra.Command{groupRollback(env), groupRestart(env), groupPromote(env), groupPause(env), groupResume(env)}
}

// steering is a call that begins or changes a group's rollout.
type steering func(c *client.Client, ctx context.Context, group string, opts ...client.Option) (*fsm.Rollout, error)

// rolloutVerb makes a verb of group that begins or changes a rollout, and follows it.
func rolloutVerb(env *command.Env, verb, short, example string, steer steering) *cobra.Command {
	var detach *bool
	var cmd *cobra.Command
	cmd = env.Verb(verb+" NAME", short, example, command.Exactly(1), func(ctx context.Context, c *client.Client, args []string) error {
		var meta client.Meta
		reason, _ := cmd.Flags().GetString("reason") // not every verb has one
		r, err := steer(c, ctx, args[0], client.WithReason(reason), client.Capture(&meta))
		if meta.Warning != "" {
			env.Out.Warn([]string{meta.Warning})
		}

		switch {
		case err != nil:
			return err
		case *detach:
			return output.Show(env.Out, follow.RolloutView(env.Out), r)
		case verb == "rollback" && (!r.Rollback || r.State == fsm.RolloutRollingBack):
			return follow.New(env.Out, c, cmd).Follow(ctx, r, meta.Index, fsm.RolloutRolledBack)
		}
		return follow.New(env.Out, c, cmd).Follow(ctx, r, meta.Index, fsm.RolloutSucceeded)
	})
	detach = follow.DetachFlag(cmd)
	if verb != "rollback" { // a rollback is never watched
		follow.WaitWatchFlag(cmd)
	}
	return env.Complete(cmd, command.GroupNames)
}

func ifRolloutFlag(cmd *cobra.Command) *int {
	return cmd.Flags().Int("if-rollout", 0, "only proceed if the group's latest rollout has this `id`; see: paceline rollout list")
}

func groupRollback(env *command.Env) *cobra.Command {
	var version int
	var rollout *int
	var cmd *cobra.Command
	cmd = rolloutVerb(env, "rollback", "Roll back to the last working version", "paceline group rollback web\npaceline group rollback web --to 5 --reason 'checkout is broken'",
		func(c *client.Client, ctx context.Context, group string, opts ...client.Option) (*fsm.Rollout, error) {
			opts = append(opts, groupflags.ChangeVolumes(cmd)...)
			return c.RollBackGroup(ctx, group, version, append(opts, client.IfRollout(*rollout), spec.Confirmed(cmd))...)
		})
	cmd.Flags().IntVar(&version, "to", 0, "earlier `version` to roll back to; it must have run successfully in this group")
	rollout = ifRolloutFlag(cmd)
	follow.ReasonFlag(cmd)
	groupflags.ChangeVolumesFlag(cmd)
	spec.ConfirmFlag(cmd)
	return cmd
}

func groupRestart(env *command.Env) *cobra.Command {
	cmd := rolloutVerb(env, "restart", "Replace all instances with new ones of the same version", "paceline group restart web", (*client.Client).RestartGroup)
	follow.ReasonFlag(cmd)
	return cmd
}

func groupResume(env *command.Env) *cobra.Command {
	var rollout *int
	cmd := rolloutVerb(env, "resume", "Resume a paused, stalled or failed rollout", "paceline group resume web",
		func(c *client.Client, ctx context.Context, group string, opts ...client.Option) (*fsm.Rollout, error) {
			return c.ResumeRollout(ctx, group, append(opts, client.IfRollout(*rollout))...)
		})
	rollout = ifRolloutFlag(cmd)
	return cmd
}

func groupPause(env *command.Env) *cobra.Command {
	var rollout *int
	cmd := env.Verb("pause NAME", "Pause a rollout at its current step; scaling and self-healing continue", "paceline group pause web", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			r, err := c.PauseRollout(ctx, args[0], client.IfRollout(*rollout))
			if err != nil {
				return err
			}
			return env.Out.Say("%s is paused; %s", r.Title(), follow.NextStepHint(r))
		})
	rollout = ifRolloutFlag(cmd)
	return env.Complete(cmd, command.GroupNames)
}

var rolloutIDs = command.NamesWithin((*client.Client).Rollouts, func(r *fsm.Rollout) string { return strconv.Itoa(r.ID) })

func groupPromote(env *command.Env) *cobra.Command {
	var all bool
	var rollout, share *int
	cmd := rolloutVerb(env, "promote", "Skip a canary step, or stop the old instances after a blue/green switch", "paceline group promote web\npaceline group promote web --all",
		func(c *client.Client, ctx context.Context, group string, opts ...client.Option) (*fsm.Rollout, error) {
			st, err := c.GroupStatus(ctx, group, command.Strong)
			if err != nil {
				return nil, err
			}
			req := client.PromoteRequest{All: all}
			if r := st.Rollout; r != nil { // if this step passes meanwhile, the request must not skip the next one
				req.Rollout, req.Share = cmp.Or(*rollout, r.ID), cmp.Or(*share, r.NextShare())
			}
			return c.PromoteRollout(ctx, group, req, opts...)
		})
	cmd.Flags().BoolVar(&all, "all", false, "skip all canary steps")
	rollout = ifRolloutFlag(cmd)
	share = cmd.Flags().Int("if-share", 0, "only promote if the rollout is at the step with this `percentage` of traffic, such as 5")
	return cmd
}

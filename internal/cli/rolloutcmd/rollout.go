// Package rolloutcmd has the command rollout, and follows rollouts for the commands that begin one.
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
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/cli/command"
	"github.com/pacelinehq/paceline/internal/cli/exit"
	"github.com/pacelinehq/paceline/internal/cli/output"
	"github.com/pacelinehq/paceline/internal/cli/spec"
	"github.com/pacelinehq/paceline/internal/cli/volumecmd"
	"github.com/pacelinehq/paceline/internal/text/errtext"
)

// View shows rollouts.
func View(out *output.Printer) output.View[fsm.Rollout] {
	return output.View[fsm.Rollout]{
		Name: func(r *fsm.Rollout) string { return r.Group + "/" + strconv.Itoa(r.ID) },
		Columns: []output.Column[fsm.Rollout]{
			{Title: "GROUP", Cell: func(r *fsm.Rollout) string { return r.Group }},
			{Title: "ID", Cell: func(r *fsm.Rollout) string { return strconv.Itoa(r.ID) }},
			{Title: "VERSION", Cell: (*fsm.Rollout).Title},
			{Title: "STATE", Cell: func(r *fsm.Rollout) string { return string(r.State) }},
			{Title: "WATCH", Cell: func(r *fsm.Rollout) string { return output.Dash(string(r.Watch.State)) }},
			{Title: "AGE", Cell: func(r *fsm.Rollout) string { return out.Age(r.StartedAt) }},
			{Title: "BY", Cell: func(r *fsm.Rollout) string { return output.Dash(r.Actor) }},
			{Title: "REASON", Cell: func(r *fsm.Rollout) string { return r.Reason }},
			{Title: "CHANGES", Wide: true, Cell: func(r *fsm.Rollout) string { return output.Dash(strings.Join(r.Changes, ", ")) }},
			{Title: "OUTCOME", Cell: func(r *fsm.Rollout) string { return output.Dash(errtext.Outcome(r.Outcome)) }},
		},
	}
}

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
		command.Args(cobra.MaximumNArgs(1)), View(env.Out),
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
		command.Showing(env.Out, View(env.Out), func(ctx context.Context, c *client.Client, args []string) (*fsm.Rollout, error) {
			id, err := strconv.Atoi(args[1])
			if err != nil {
				return nil, &exit.UsageError{Text: "invalid rollout ID " + strconv.Quote(args[1]), Hint: "see: paceline rollout list " + args[0]}
			}
			return c.GetRollout(ctx, args[0], id)
		}))
	return env.Complete(cmd, command.GroupNames, rolloutIDs)
}

func rolloutStatus(env *command.Env) *cobra.Command {
	var follow bool
	var cmd *cobra.Command
	cmd = env.Verb("status GROUP", "Show the progress of a group's latest rollout",
		"paceline rollout status web\npaceline rollout status web --watch\npaceline rollout status web --wait-watch", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			f := NewFollower(env.Out, c, cmd)
			var meta client.Meta
			opts := []client.Option{client.Capture(&meta)}
			if follow || f.WaitsForWatch { // a node that is behind would report the success of the rollout before
				opts = append(opts, command.Strong)
			}
			st, err := c.GroupStatus(ctx, args[0], opts...)
			if err != nil {
				return err
			}

			watched, err := WatchedRollout(ctx, c, st.Rollout, opts...)
			switch {
			case err != nil:
				return err
			case st.Rollout == nil:
				return fsm.Errorf(fsm.NotFound, "group", args[0], "has no rollouts yet")
			case f.WaitsForWatch:
				return f.Follow(ctx, watched, meta.Index, fsm.RolloutSucceeded)
			case follow:
				return f.Follow(ctx, st.Rollout, meta.Index, fsm.RolloutSucceeded)
			case !env.Out.ForPeople():
				return output.Show(env.Out, View(env.Out), st.Rollout)
			}
			return showRollout(env.Out, st, watched)
		})
	cmd.Flags().BoolVarP(&follow, "watch", "w", false, "watch until the rollout finishes; exit with code 1 if it fails, 3 if it stalls")
	WaitWatchFlag(cmd)
	return env.Complete(cmd, command.GroupNames)
}

// showRollout prints a group's latest rollout. The lines about the watch come from watched; see [WatchedRollout].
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
	line("measured", canaryFigures(r))
	line("waiting", r.Waiting)
	if !r.State.Terminal() {
		line("replaced", fmt.Sprintf("%d of %d", min(r.Replaced, st.Desired), st.Desired))
		line("now", st.Explanation)
	}
	line("watch", DescribeWatch(watched))
	line("compared", watchFigures(watched))
	line("next", cmp.Or(nextStepHint(r), hintAfterWatch(r)))
	_, err := fmt.Fprint(out.Stdout, output.Labeled(11, lines))
	return err
}

// nextStepHint names the commands that continue or roll back a rollout which waits for a user; "" for other rollouts.
func nextStepHint(r *fsm.Rollout) string {
	alternatives := ""
	if !r.From.IsZero() && !r.Rollback {
		alternatives = fmt.Sprintf("; to roll back: paceline group rollback %s", r.Group)
	}
	if r.AsksAbout != 0 {
		return fsm.AnswerHint(r.Group, r.AsksAbout) + alternatives
	}
	if share := r.NextShare(); share > 0 && share < fsm.AllTraffic && r.State == fsm.RolloutStalled {
		alternatives = fmt.Sprintf("; to skip the step: paceline group promote %s", r.Group) + alternatives
	}
	switch r.State {
	case fsm.RolloutPaused:
		return fmt.Sprintf("to continue: paceline group resume %s", r.Group) + alternatives
	case fsm.RolloutFailed:
		return fmt.Sprintf("deploy a working version, or retry: paceline group resume %s", r.Group) + alternatives
	case fsm.RolloutStalled:
		return fmt.Sprintf("the rollout will continue automatically when it can; to watch it: paceline rollout status %s --watch", r.Group) + alternatives
	}
	return ""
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
		switch {
		case err != nil:
			return err
		case *detach:
			return output.Show(env.Out, View(env.Out), r)
		case verb == "rollback" && (!r.Rollback || r.State == fsm.RolloutRollingBack):
			return NewFollower(env.Out, c, cmd).Follow(ctx, r, meta.Index, fsm.RolloutRolledBack)
		}
		return NewFollower(env.Out, c, cmd).Follow(ctx, r, meta.Index, fsm.RolloutSucceeded)
	})
	detach = DetachFlag(cmd)
	if verb != "rollback" { // a rollback is never watched
		WaitWatchFlag(cmd)
	}
	return env.Complete(cmd, command.GroupNames)
}

// DetachFlag adds --detach to a command that follows a rollout.
func DetachFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().BoolP("detach", "d", false, "return immediately instead of watching the rollout")
}

func ifRolloutFlag(cmd *cobra.Command) *int {
	return cmd.Flags().Int("if-rollout", 0, "only proceed if the group's latest rollout has this `id`; see: paceline rollout list")
}

// ReasonFlag adds --reason to a command that begins a rollout.
func ReasonFlag(cmd *cobra.Command) *string {
	return cmd.Flags().String("reason", "", "reason to record with the rollout")
}

func groupRollback(env *command.Env) *cobra.Command {
	var version int
	var rollout *int
	var cmd *cobra.Command
	cmd = rolloutVerb(env, "rollback", "Roll back to the last working version", "paceline group rollback web\npaceline group rollback web --to 5 --reason 'checkout is broken'",
		func(c *client.Client, ctx context.Context, group string, opts ...client.Option) (*fsm.Rollout, error) {
			opts = append(opts, volumecmd.ChangeVolumes(cmd)...)
			return c.RollBackGroup(ctx, group, version, append(opts, client.IfRollout(*rollout))...)
		})
	cmd.Flags().IntVar(&version, "to", 0, "earlier `version` to roll back to; it must have run successfully in this group")
	rollout = ifRolloutFlag(cmd)
	ReasonFlag(cmd)
	volumecmd.ChangeVolumesFlag(cmd)
	return cmd
}

func groupRestart(env *command.Env) *cobra.Command {
	cmd := rolloutVerb(env, "restart", "Replace all instances with new ones of the same version", "paceline group restart web", (*client.Client).RestartGroup)
	ReasonFlag(cmd)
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
			return env.Out.Say("%s is paused; %s", r.Title(), nextStepHint(r))
		})
	rollout = ifRolloutFlag(cmd)
	return env.Complete(cmd, command.GroupNames)
}

// UpdateFields are the flags that say how a group's rollouts go.
func UpdateFields(cmd *cobra.Command, f *spec.Fields) {
	f.Integer(cmd, "max-surge", "update.maxSurge", "maximum number of extra instances during a rollout or drain; 0 stops an instance before its replacement starts, and needs --max-unavailable (default: 25% of the size, at least 1)")
	f.Integer(cmd, "max-unavailable", "update.maxUnavailable", "maximum number of old instances stopped before their replacements are ready (default 0)")
	f.Duration(cmd, "bake", "update.bake", "how long a new instance must be healthy before an old one is stopped (default: 10s for the first; without --max-surge, later bakes may overlap)")
	f.Duration(cmd, "deadline", "update.deadline", "time without progress after which a rollout is marked as stalled (default 10m)")
	f.Bool(cmd, "auto-rollback", "update.autoRollback", "roll back automatically when a rollout fails; on unless --auto-rollback=false is set")
	f.Duration(cmd, "watch", "update.watch", "how long to keep judging a version by its traffic after its rollout; 0 disables the watch (default 5m)")
	stageFields(cmd, f)
}

var rolloutIDs = command.NamesWithin((*client.Client).Rollouts, func(r *fsm.Rollout) string { return strconv.Itoa(r.ID) })

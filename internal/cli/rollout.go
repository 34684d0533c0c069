package cli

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
	"github.com/pacelinehq/paceline/internal/text/errtext"
)

func rolloutView(a *app) view[fsm.Rollout] {
	return view[fsm.Rollout]{
		name: func(r *fsm.Rollout) string { return r.Group + "/" + strconv.Itoa(r.ID) },
		columns: []column[fsm.Rollout]{
			{title: "GROUP", cell: func(r *fsm.Rollout) string { return r.Group }},
			{title: "ID", cell: func(r *fsm.Rollout) string { return strconv.Itoa(r.ID) }},
			{title: "VERSION", cell: (*fsm.Rollout).Title},
			{title: "STATE", cell: func(r *fsm.Rollout) string { return string(r.State) }},
			{title: "WATCH", cell: watchCell},
			{title: "AGE", cell: func(r *fsm.Rollout) string { return a.age(r.StartedAt) }},
			{title: "BY", cell: func(r *fsm.Rollout) string { return dash(r.Actor) }},
			{title: "REASON", cell: func(r *fsm.Rollout) string { return r.Reason }},
			{title: "CHANGES", wide: true, cell: func(r *fsm.Rollout) string { return dash(strings.Join(r.Changes, ", ")) }},
			{title: "OUTCOME", cell: func(r *fsm.Rollout) string { return dash(errtext.Outcome(r.Outcome)) }},
		},
	}
}

func rolloutCommand(a *app) *cobra.Command {
	cmd := noun("rollout", "Inspect rollouts; to promote, pause or roll back, see `paceline group`", rolloutList(a), rolloutGet(a), rolloutStatus(a))
	cmd.RunE = func(c *cobra.Command, args []string) error {
		if len(args) > 0 && slices.Contains([]string{"promote", "pause", "resume", "rollback", "restart"}, args[0]) {
			return &usageError{text: args[0] + " is a subcommand of `paceline group`", hint: "paceline group " + strings.Join(args, " ")}
		}
		return nounOnly(c, args)
	}
	return cmd
}

func rolloutList(a *app) *cobra.Command {
	cmd := listVerb(a, "list [GROUP]", "List a group's rollouts, or the latest rollout of each group", "paceline rollout list\npaceline rollout list web -o wide",
		checked(cobra.MaximumNArgs(1)), rolloutView(a),
		func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[fsm.Rollout], error) {
			if len(args) == 0 {
				return c.AllRollouts(ctx, opts...)
			}
			return c.Rollouts(ctx, args[0], opts...)
		})
	return a.live(watchable(cmd), groupNames)
}

func rolloutGet(a *app) *cobra.Command {
	cmd := a.verb("get GROUP ID", "Show a rollout", "paceline rollout get web 3 -o yaml", exactly(2),
		showing(a, rolloutView(a), func(ctx context.Context, c *client.Client, args []string) (*fsm.Rollout, error) {
			id, err := strconv.Atoi(args[1])
			if err != nil {
				return nil, &usageError{text: "invalid rollout ID " + strconv.Quote(args[1]), hint: "see: paceline rollout list " + args[0]}
			}
			return c.GetRollout(ctx, args[0], id)
		}))
	return a.live(cmd, groupNames, rolloutIDs)
}

func rolloutStatus(a *app) *cobra.Command {
	var follow bool
	cmd := a.verb("status GROUP", "Show the progress of a group's latest rollout",
		"paceline rollout status web\npaceline rollout status web --watch\npaceline rollout status web --wait-watch", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			var meta client.Meta
			opts := []client.Option{client.Capture(&meta)}
			if follow || a.waitsForWatch { // a node that is behind would report the success of the rollout before
				opts = append(opts, strong)
			}
			st, err := c.GroupStatus(ctx, args[0], opts...)
			if err != nil {
				return err
			}

			watched, err := watchedRollout(ctx, c, st.Rollout, opts...)
			switch {
			case err != nil:
				return err
			case st.Rollout == nil:
				return fsm.Errorf(fsm.NotFound, "group", args[0], "has no rollouts yet")
			case a.waitsForWatch:
				return a.followRollout(ctx, c, watched, meta.Index, fsm.RolloutSucceeded)
			case follow:
				return a.followRollout(ctx, c, st.Rollout, meta.Index, fsm.RolloutSucceeded)
			case !a.human():
				return showOne(a, a.Out, rolloutView(a), st.Rollout)
			}
			return a.showRollout(st, watched)
		})
	cmd.Flags().BoolVarP(&follow, "watch", "w", false, "watch until the rollout finishes; exit with code 1 if it fails, 3 if it stalls")
	a.waitWatchFlag(cmd)
	return a.live(cmd, groupNames)
}

// showRollout prints a group's latest rollout, with the watch of watched; see watchedRollout.
func (a *app) showRollout(st *client.GroupStatus, watched *fsm.Rollout) error {
	r := st.Rollout
	var b strings.Builder
	line := func(title, text string) {
		if text != "" {
			_, _ = printf(&b, "%-10s %s\n", title, text)
		}
	}
	line("rollout", fmt.Sprintf("%d of group %s: %s", r.ID, r.Group, r.Title()))
	line("started", fmt.Sprintf("%s ago by %s: %s", a.age(r.StartedAt), dash(r.Actor), r.Reason))
	for _, change := range r.Changes {
		line("changes", change)
	}
	line("state", string(r.State))
	line("why", errtext.Outcome(r.Outcome))
	line("stuck", r.Stuck)
	line("stages", r.DescribeStages())
	if r.Share > 0 {
		line("share", fmt.Sprintf("%d%% of traffic for the last %s", r.Share, a.age(r.ShareSince)))
	}
	line("measured", comparison(r))
	line("waiting", r.Waiting)
	if !r.State.Terminal() {
		line("replaced", fmt.Sprintf("%d of %d", min(r.Replaced, st.Desired), st.Desired))
		line("now", st.Explanation)
	}
	line("watch", describeWatch(watched))
	line("compared", watchFigures(watched))
	line("next", cmp.Or(wayOn(r), afterWatch(r)))
	_, err := fmt.Fprint(a.Out, b.String())
	return err
}

// wayOn names the commands for a rollout that waits for a person.
func wayOn(r *fsm.Rollout) string {
	back := ""
	if !r.From.IsZero() && !r.Rollback {
		back = fmt.Sprintf("; to roll back: paceline group rollback %s", r.Group)
	}
	if r.AsksAbout != 0 {
		return fsm.AnswerHint(r.Group, r.AsksAbout) + back
	}
	if share := r.NextShare(); share > 0 && share < fsm.AllTraffic && r.State == fsm.RolloutStalled {
		back = fmt.Sprintf("; to skip the step: paceline group promote %s", r.Group) + back
	}
	switch r.State {
	case fsm.RolloutPaused:
		return fmt.Sprintf("to continue: paceline group resume %s", r.Group) + back
	case fsm.RolloutFailed:
		return fmt.Sprintf("deploy a working version, or retry: paceline group resume %s", r.Group) + back
	case fsm.RolloutStalled:
		return fmt.Sprintf("the rollout will continue automatically when it can; to watch it: paceline rollout status %s --watch", r.Group) + back
	}
	return ""
}

// steering is a call that begins or changes a group's rollout.
type steering func(c *client.Client, ctx context.Context, group string, opts ...client.Option) (*fsm.Rollout, error)

// rolloutVerb makes a verb of group that begins or changes a rollout, and follows it.
func (a *app) rolloutVerb(verb, short, example string, steer steering) *cobra.Command {
	var detach *bool
	var cmd *cobra.Command
	cmd = a.verb(verb+" NAME", short, example, exactly(1), func(ctx context.Context, c *client.Client, args []string) error {
		var meta client.Meta
		reason, _ := cmd.Flags().GetString("reason") // not every verb has one
		r, err := steer(c, ctx, args[0], client.WithReason(reason), client.Capture(&meta))
		switch {
		case err != nil:
			return err
		case *detach:
			return showOne(a, a.Out, rolloutView(a), r)
		case verb == "rollback" && (!r.Rollback || r.State == fsm.RolloutRollingBack):
			return a.followRollout(ctx, c, r, meta.Index, fsm.RolloutRolledBack)
		}
		return a.followRollout(ctx, c, r, meta.Index, fsm.RolloutSucceeded)
	})
	detach = detachFlag(cmd)
	if verb != "rollback" { // a rollback is never watched
		a.waitWatchFlag(cmd)
	}
	return a.live(cmd, groupNames)
}

func detachFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().BoolP("detach", "d", false, "return immediately instead of watching the rollout")
}

func ifRolloutFlag(cmd *cobra.Command) *int {
	return cmd.Flags().Int("if-rollout", 0, "only proceed if the group's latest rollout has this `id`; see: paceline rollout list")
}

func reasonFlag(cmd *cobra.Command) *string {
	return cmd.Flags().String("reason", "", "reason to record with the rollout")
}

func groupRollback(a *app) *cobra.Command {
	var version int
	var rollout *int
	var cmd *cobra.Command
	cmd = a.rolloutVerb("rollback", "Roll back to the last working version", "paceline group rollback web\npaceline group rollback web --to 5 --reason 'checkout is broken'",
		func(c *client.Client, ctx context.Context, group string, opts ...client.Option) (*fsm.Rollout, error) {
			opts = append(opts, changeVolumes(cmd)...)
			return c.RollBackGroup(ctx, group, version, append(opts, client.IfRollout(*rollout))...)
		})
	cmd.Flags().IntVar(&version, "to", 0, "earlier `version` to roll back to; it must have run successfully in this group")
	rollout = ifRolloutFlag(cmd)
	reasonFlag(cmd)
	changeVolumesFlag(cmd)
	return cmd
}

func groupRestart(a *app) *cobra.Command {
	cmd := a.rolloutVerb("restart", "Replace all instances with new ones of the same version", "paceline group restart web", (*client.Client).RestartGroup)
	reasonFlag(cmd)
	return cmd
}

func groupResume(a *app) *cobra.Command {
	var rollout *int
	cmd := a.rolloutVerb("resume", "Resume a paused, stalled or failed rollout", "paceline group resume web",
		func(c *client.Client, ctx context.Context, group string, opts ...client.Option) (*fsm.Rollout, error) {
			return c.ResumeRollout(ctx, group, append(opts, client.IfRollout(*rollout))...)
		})
	rollout = ifRolloutFlag(cmd)
	return cmd
}

func groupPause(a *app) *cobra.Command {
	var rollout *int
	cmd := a.verb("pause NAME", "Pause a rollout at its current step; scaling and self-healing continue", "paceline group pause web", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			r, err := c.PauseRollout(ctx, args[0], client.IfRollout(*rollout))
			if err != nil {
				return err
			}
			return a.said("%s is paused; %s", r.Title(), wayOn(r))
		})
	rollout = ifRolloutFlag(cmd)
	return a.live(cmd, groupNames)
}

// updateFields are the flags that say how a group's rollouts go.
func updateFields(cmd *cobra.Command, f *fields) {
	f.integer(cmd, "max-surge", "update.maxSurge", "maximum number of extra instances during a rollout or drain; 0 stops an instance before its replacement starts, and needs --max-unavailable (default: 25% of the size, at least 1)")
	f.integer(cmd, "max-unavailable", "update.maxUnavailable", "maximum number of old instances stopped before their replacements are ready (default 0)")
	f.span(cmd, "bake", "update.bake", "how long a new instance must be healthy before an old one is stopped (default: 10s for the first; without --max-surge, later bakes may overlap)")
	f.span(cmd, "deadline", "update.deadline", "time without progress after which a rollout is marked as stalled (default 10m)")
	f.boolean(cmd, "auto-rollback", "update.autoRollback", "roll back automatically when a rollout fails; on unless --auto-rollback=false is set")
	f.span(cmd, "watch", "update.watch", "how long to keep judging a version by its traffic after its rollout; 0 disables the watch (default 5m)")
	stageFields(cmd, f)
}

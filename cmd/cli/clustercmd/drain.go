package clustercmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
)

func nodeDrain(env *command.Env) *cobra.Command {
	var reason string
	var dryRun bool
	var wait *time.Duration
	cmd := env.Verb("drain NAME", "Move instances and shards off a node and stop placing new ones on it",
		"paceline node drain n1 --dry-run\npaceline node drain n1 --reason 'new kernel' --wait", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if dryRun {
				return previewDrain(ctx, env.Out, c, args[0])
			}
			var meta client.Meta
			n, err := c.DrainNode(ctx, args[0], client.DrainRequest{Reason: reason}, client.Capture(&meta))
			if err != nil {
				return err
			}
			if meta.Warning != "" {
				env.Out.Warn([]string{meta.Warning})
			}
			noteStaying(ctx, env.Out, c, args[0])
			if err := awaitDrain(ctx, env.Out, c, args[0], *wait, meta.Index); err != nil {
				return err
			}
			return output.Show(env.Out, nodeView(env.Out, false), n)
		})
	cmd.Flags().StringVar(&reason, "reason", "", "reason for the drain")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "show what would move where, and what could not be placed, without changing anything")
	wait = await.Flag(cmd, "the node's instances are replaced by healthy ones, its runs have ended and its shards have moved")
	return env.Complete(cmd, command.NodeNames)
}

// noteStaying notes the instances and data that a drain cannot move. The drain has begun, so it ignores a failed read.
func noteStaying(ctx context.Context, out *output.Printer, c *client.Client, node string) {
	st, err := c.DrainStatus(ctx, node, command.Strong)
	if err != nil {
		return
	}

	for _, s := range st.Staying {
		out.Notef("note: %s; %s", s.Message, s.Hint)
	}
}

// previewDrain shows what draining a node would do.
func previewDrain(ctx context.Context, out *output.Printer, c *client.Client, node string) error {
	moves, err := c.PreviewDrain(ctx, node)
	if err != nil {
		return err
	}
	if len(moves.Items) == 0 && out.ForPeople() {
		return out.Say("node %s has nothing to move", node)
	}
	targets := func(m *client.DrainMove) string {
		var list []string
		for _, to := range slices.Sorted(maps.Keys(m.To)) {
			list = append(list, fmt.Sprintf("%d to %s", m.To[to], to))
		}
		return output.Dash(strings.Join(list, ", "))
	}
	return output.WriteList(out, out.Stdout, output.View[client.DrainMove]{
		Name: func(m *client.DrainMove) string { return m.Name },
		Columns: []output.Column[client.DrainMove]{
			{Title: "KIND", Cell: func(m *client.DrainMove) string { return m.Kind }},
			{Title: "NAME", Cell: func(m *client.DrainMove) string { return m.Name }},
			{Title: "WOULD MOVE", Cell: targets},
			{Title: "STAY", Cell: func(m *client.DrainMove) string { return fmt.Sprint(m.Stay) }},
			{Title: "END", Cell: func(m *client.DrainMove) string { return fmt.Sprint(m.End) }},
			{Title: "REASON", Cell: func(m *client.DrainMove) string { return m.Reason }},
		},
	}, moves.Items, "")
}

// awaitDrain waits until a drained node can stop without harm. It fails at once if the drain is blocked or was undone.
func awaitDrain(ctx context.Context, out *output.Printer, c *client.Client, node string, span time.Duration, index uint64) error {
	if span == 0 {
		return nil
	}

	var last client.DrainStatus
	isOver := func(st *client.DrainStatus) bool {
		last = *st
		return st.Done || !st.Drained || slices.ContainsFunc(st.Pending, isBlocked)
	}
	err := await.Until(ctx, out, span, index, command.ReaderOf(c.DrainStatus, node), isOver, describeDrain)
	if err != nil || last.Done {
		return err
	}
	if !last.Drained {
		return fsm.Errorf(fsm.Conflict, "node", node, "was undrained meanwhile")
	}

	blocked := last.Pending[slices.IndexFunc(last.Pending, isBlocked)]
	return &client.Problem{
		Title: "Drain", Code: client.CodeTimeout, Detail: "the drain cannot finish: " + blocked.Message,
		Hint: fmt.Sprintf("%s; the node stays drained until `paceline node undrain %s`", blocked.Hint, node),
	}
}

func isBlocked(p client.DrainPending) bool { return p.Blocked }

// describeDrain names the first thing that a drain waits for, and counts the others.
func describeDrain(st *client.DrainStatus) string {
	switch len(st.Pending) {
	case 0:
		return ""
	case 1:
		return st.Pending[0].Message
	}
	return fmt.Sprintf("%s (and %d more to wait for)", st.Pending[0].Message, len(st.Pending)-1)
}

func nodeUndrain(env *command.Env) *cobra.Command {
	cmd := env.Verb("undrain NAME", "Allow instances on a drained node again", "paceline node undrain n1", command.Exactly(1),
		command.Showing(env.Out, nodeView(env.Out, false), func(ctx context.Context, c *client.Client, args []string) (*fsm.Node, error) {
			return c.UndrainNode(ctx, args[0])
		}))
	return env.Complete(cmd, command.NodeNames)
}

// StateWithDrain is a node's state for a table. It shows the drain of a node that is down or unreachable.
func StateWithDrain(state string, drained bool) string {
	if drained && state != string(fsm.NodeStateDraining) {
		return state + " (drained)"
	}
	return state
}

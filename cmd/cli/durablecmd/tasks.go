package durablecmd

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/durablekeys"
)

func taskView(out *output.Printer) output.View[client.DurableTask] {
	return output.View[client.DurableTask]{
		Name: func(t *client.DurableTask) string { return t.ID },
		Columns: []output.Column[client.DurableTask]{
			{Title: "ID", Cell: func(t *client.DurableTask) string { return t.ID }},
			{Title: "NAME", IsOptional: true, Cell: func(t *client.DurableTask) string { return output.Abbreviate(t.Name) }},
			{Title: "STATE", Cell: func(t *client.DurableTask) string {
				switch {
				case t.Error != "":
					return "error: " + output.Abbreviate(t.Error)
				case t.Ended:
					return "result: " + abbreviateJSON(t.Result, out.Format == "wide")
				}
				return fmt.Sprintf("attempt %d of %d", t.FailedAttempts+1, t.Attempts)
			}},
			{Title: "SINCE", Cell: func(t *client.DurableTask) string { return out.Stamp(t.Since) }},
			{Title: "BODY", Cell: func(t *client.DurableTask) string { return abbreviateJSON(t.JSON, out.Format == "wide") }},
			{Title: "FAILURES", IsOptional: true, Cell: func(t *client.DurableTask) string { return failuresCell(out, t.Failures, t.LastError, t.NextTry) }},
		},
	}
}

func durableTasks(env *command.Env) *cobra.Command {
	cmd := command.ListVerb(env, "tasks GROUP KEY", "List the tasks of a durable key whose results have not taken effect yet",
		"paceline durable tasks shop order-17", command.Exactly(2), taskView(env.Out),
		func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[client.DurableTask], error) {
			return c.ListDurableTasks(ctx, args[0], args[1], opts...)
		})
	return env.Complete(cmd, durableGroupNames, durableKeyNames)
}

func durableCancelTasks(env *command.Env) *cobra.Command {
	var id string
	var isAll, discards bool
	cmd := env.Verb("cancel-tasks GROUP KEY", "Cancel tasks of a durable key, or discard them with their results",
		"paceline durable cancel-tasks shop order-17 --id 6f1c0e4d9a7b43f2a1c5d8e0b3f79a26\npaceline durable cancel-tasks shop order-17 --all --discard", command.Exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			if (id != "") == isAll {
				return &exit.UsageError{Text: "choose the tasks with --id or --all", Hint: "`paceline durable tasks` lists them"}
			}

			action, done := durablekeys.CancelTasks, "cancelled"
			if discards {
				action, done = durablekeys.DiscardTasks, "discarded"
			}
			change := changeOf(args[1], action)
			change.Message = id
			return repairWork(ctx, env.Out, c, args[0], change, done+" %s", "task")
		})
	cmd.Long = cmd.Short + `.

The key gets a result with the error "cancelled" for each task. The connection of a run that has begun is closed, but
the task may still have an effect outside.`
	cmd.Flags().StringVar(&id, "id", "", "cancel the task with this ID")
	cmd.Flags().BoolVar(&isAll, "all", false, "cancel all tasks of the key")
	cmd.Flags().BoolVar(&discards, "discard", false, "give the key no result, and also delete the results that are waiting")
	return env.Complete(cmd, durableGroupNames, durableKeyNames)
}

func countUnlessZero(n int) string {
	if n == 0 {
		return ""
	}
	return strconv.Itoa(n)
}

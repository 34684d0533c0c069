package durablecmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// notedBacklogs is how many keys the note below a group's tasks names.
const notedBacklogs = 3

func taskView(out *output.Printer, showsKey bool) output.View[client.DurableTask] {
	return output.View[client.DurableTask]{
		Name: func(t *client.DurableTask) string { return t.ID },
		Columns: []output.Column[client.DurableTask]{
			{Title: "KEY", When: func() bool { return showsKey }, Cell: func(t *client.DurableTask) string { return keyCell(t.Key, t.KeyBase64) }},
			{Title: "ID", Cell: func(t *client.DurableTask) string { return t.ID }},
			{Title: "NAME", IsOptional: true, Cell: func(t *client.DurableTask) string { return output.Abbreviate(t.Name) }},
			{Title: "STATE", Cell: func(t *client.DurableTask) string {
				switch {
				case t.Error != "":
					return "error: " + output.Abbreviate(t.Error)
				case t.Ended:
					return "result: " + abbreviateJSON(t.Result, out.Format == "wide")
				case isParked(t.LastError):
					return "parked"
				case t.Failures == 0 && t.Since.After(time.Now()):
					return "due " + out.Relative(t.Since)
				}
				return fmt.Sprintf("attempt %d of %d", t.FailedAttempts+1, t.Attempts)
			}},
			{Title: "SINCE", Cell: func(t *client.DurableTask) string { return out.Stamp(t.Since) }},
			{Title: "BODY", Cell: func(t *client.DurableTask) string { return abbreviateJSON(t.JSON, out.Format == "wide") }},
			{Title: "FAILURES", IsOptional: true, Cell: func(t *client.DurableTask) string { return failuresCell(out, t.Failures, t.LastError, t.NextTry) }},
		},
	}
}

func backlogView() output.View[client.DurableBacklog] {
	return output.View[client.DurableBacklog]{
		Name: func(b *client.DurableBacklog) string { return output.ExactKey(b.Key, b.KeyBase64) },
		Columns: []output.Column[client.DurableBacklog]{
			{Title: "KEY", Cell: func(b *client.DurableBacklog) string { return keyCell(b.Key, b.KeyBase64) }},
			{Title: "TASKS", Cell: func(b *client.DurableBacklog) string { return strconv.Itoa(b.Tasks) }},
			{Title: "SIZE", Cell: func(b *client.DurableBacklog) string { return format.Bytes(int64(b.Bytes)) }},
		},
	}
}

func keyCell(key, keyBase64 string) string { return output.Abbreviate(output.ExactKey(key, keyBase64)) }

func durableTasks(env *command.Env) *cobra.Command {
	var page command.PageFlags
	var isByKey bool
	var cmd *cobra.Command
	cmd = env.Verb("tasks GROUP [KEY]", "List the unfinished tasks of a group's durable keys, or of one key",
		"paceline durable tasks shop\npaceline durable tasks shop --by-key   # the keys with the most tasks\npaceline durable tasks shop order-17",
		command.Args(cobra.RangeArgs(1, 2)),
		func(ctx context.Context, c *client.Client, args []string) error {
			switch hasKey := len(args) > 1; {
			case hasKey && args[1] == "":
				return exit.Usagef("KEY is empty").WithHint("leave it out to list the tasks of all keys")
			case isByKey && (hasKey || command.FirstGiven(cmd, "cursor", "all") != ""):
				return exit.Usagef("--by-key cannot be combined with KEY, --cursor or --all").WithHint("choose the number of keys with --limit")
			case isByKey:
				return command.WatchList(ctx, env.Out, false, backlogView(), command.Pages(&page, func(ctx context.Context, opts ...client.Option) (*client.List[client.DurableBacklog], error) {
					return c.ListDurableBacklogs(ctx, args[0], opts...)
				}))
			case hasKey:
				return command.WatchList(ctx, env.Out, false, taskView(env.Out, false), command.Pages(&page, func(ctx context.Context, opts ...client.Option) (*client.List[client.DurableTask], error) {
					return c.ListDurableTasks(ctx, args[0], args[1], opts...)
				}))
			}
			return listGroupTasks(ctx, env.Out, c, args[0], &page)
		})
	cmd.Long = cmd.Short + `.

A task is listed until its result has taken effect, also while it is delayed or waits for its next attempt. The list is
sorted by key, and a note names the keys with the most tasks.`
	page.Add(cmd)
	cmd.Flags().BoolVar(&isByKey, "by-key", false, "list the keys with the most tasks instead")
	return env.Complete(cmd, durableGroupNames, durableKeyNames)
}

// listGroupTasks prints the tasks of all keys, and names the largest backlogs, which may be on a later page.
func listGroupTasks(ctx context.Context, out *output.Printer, c *client.Client, group string, page *command.PageFlags) error {
	err := command.WatchList(ctx, out, false, taskView(out, true), command.Pages(page, func(ctx context.Context, opts ...client.Option) (*client.List[client.DurableTask], error) {
		return c.ListGroupTasks(ctx, group, opts...)
	}))
	if err != nil || !out.ForPeople() {
		return err
	}

	largest, err := c.ListDurableBacklogs(ctx, group, client.WithLimit(notedBacklogs))
	if err != nil {
		out.Notef("cannot find the keys with the most tasks: %v", err)
		return nil
	}

	var parts []string
	for _, b := range largest.Items {
		if b.Tasks > 1 {
			parts = append(parts, fmt.Sprintf("%s (%d)", keyCell(b.Key, b.KeyBase64), b.Tasks))
		}
	}
	if len(parts) > 0 {
		out.Notef("the keys with the most tasks: %s", strings.Join(parts, ", "))
	}
	return nil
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
			wholeID, err := expandTaskID(ctx, c, args[0], args[1], id)
			if err != nil {
				return err
			}

			change := changeOf(args[1], action)
			change.Message = wholeID
			return repairWork(ctx, env.Out, c, args[0], change, done+" %s", "task")
		})
	cmd.Long = cmd.Short + `.

The key gets a result with the error "cancelled" for each task. The connection of a run that has begun is closed, but
the task may still have an effect outside.`
	cmd.Flags().StringVar(&id, "id", "", "cancel the task with this ID, or with the short one that durable turns shows")
	cmd.Flags().BoolVar(&isAll, "all", false, "cancel all tasks of the key")
	cmd.Flags().BoolVar(&discards, "discard", false, "give the key no result, and also delete the results that are waiting")
	return env.Complete(cmd, durableGroupNames, durableKeyNames)
}

// expandTaskID returns the whole ID of the key's task for the short one that the history shows. Any other ID stays as it is.
func expandTaskID(ctx context.Context, c *client.Client, group, key, id string) (string, error) {
	if len(id) != shownID {
		return id, nil
	}

	tasks, err := command.AllPages(ctx, func(ctx context.Context, opts ...client.Option) (*client.List[client.DurableTask], error) {
		return c.ListDurableTasks(ctx, group, key, opts...)
	})
	if err != nil {
		return "", err
	}

	tasks = slices.DeleteFunc(tasks, func(t client.DurableTask) bool { return !strings.HasPrefix(t.ID, id) })
	switch len(tasks) {
	case 0:
		return id, nil
	case 1:
		return tasks[0].ID, nil
	}
	return "", exit.Usagef("the IDs of %d tasks begin with %s", len(tasks), id).WithHint("`paceline durable tasks` lists the whole IDs")
}

func countUnlessZero(n int) string {
	if n == 0 {
		return ""
	}
	return strconv.Itoa(n)
}

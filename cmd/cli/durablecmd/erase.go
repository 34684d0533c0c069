package durablecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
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
	// eraseWait is how long the command waits for the nodes without --wait. They keep tombstones for up to 10 minutes, and rest for up to 5.
	eraseWait = 20 * time.Minute
	// erasePause is the time between two requests, each of which waits at the server.
	erasePause = 200 * time.Millisecond
)

func durableErase(env *command.Env) *cobra.Command {
	e := &keyEraser{}
	var wait *time.Duration
	cmd := env.Verb("erase GROUP [KEY...]", "Delete durable keys, and remove deleted values from the files of all nodes",
		"paceline durable erase bank anna\npaceline durable erase bank --wait 1h", command.Args(cobra.MinimumNArgs(1)),
		func(ctx context.Context, c *client.Client, args []string) error {
			group, keys := args[0], args[1:]
			e.out, e.c, e.group = env.Out, c, group
			if err := e.run(ctx, keys); err != nil {
				return err
			}

			if _, err := c.GetKeyspace(ctx, fsm.DurableDataName(group)); client.CodeOf(err) == fsm.NotFound {
				env.Out.Notef("note: group %s has no durable keys; erasing the values of deleted ones", group)
			}

			w := &erasureWatch{out: env.Out, c: c, group: group, named: e.named}
			return cmp.Or(w.run(ctx, cmp.Or(*wait, eraseWait)), e.checkNoneMissing())
		})
	cmd.Long = cmd.Short + `.

The keys are deleted as by "paceline durable delete". Every node then writes its whole store again, which removes all
deleted and overwritten values of durable keys; each node also does that by itself once a day. Without keys, only that
happens, also after the group's keyspace was deleted.

The history of turns loses what concerns the keys. Without keys, or with more than 256, it is cleared for all groups.

A restore into this cluster leaves the keys out. If a key has no data and was not erased before, the command erases
the others, and then fails.

A node first waits until it can drop the names of the deleted values too: for about 10 seconds, or for 10 minutes while
a replica is missing.

The command waits for 20 minutes by default, and fails unless every node has confirmed. You can safely run it again.
It lists the places that it cannot reach, such as backups.`
	cmd.Flags().BoolVar(&e.discards, "discard-messages", false, "first discard the waiting messages that the keys have sent; by default they make the command fail")
	cmd.Flags().BoolVar(&e.allowsMissing, "allow-missing", false, "also erase keys that have no data, such as deleted ones that backups still have")
	wait = await.Flag(cmd, "every node has confirmed")
	cmd.Flags().Lookup("wait").NoOptDefVal = "20m"
	return env.Complete(cmd, durableGroupNames, durableKeyNames)
}

// erasureWatch begins an erasure, and follows it.
type erasureWatch struct {
	out   *output.Printer
	c     *client.Client
	group string
	named client.ErasureRequest

	last  client.Erasure
	shown string // the last line of progress
}

// run prints the result, and returns nil only if every node has confirmed within a limit.
func (w *erasureWatch) run(ctx context.Context, limit time.Duration) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	err := w.follow(limited)
	w.out.Progress("")
	if w.last.ID == "" {
		return err
	}
	if err := w.showResult(); err != nil || w.last.Confirmed {
		return err
	}

	failure := &client.Problem{Title: "Unavailable", Code: fsm.Unavailable, Detail: "the erasure is not confirmed: " + describeErasure(&w.last),
		Hint: "the nodes go on by themselves; once they can, run the same command again to get their confirmation"}
	switch {
	case errors.Is(limited.Err(), context.DeadlineExceeded):
		failure.Title, failure.Code = "Timeout", client.CodeTimeout
	case err != nil:
		return err
	}
	return failure
}

// follow repeats the request until all nodes that are up have confirmed. It outlasts the loss of a node or of the cluster's leader.
func (w *erasureWatch) follow(ctx context.Context) error {
	for {
		e, err := w.c.EraseDeletedKeys(ctx, w.group, w.last.ID, w.named)
		isPassing := w.last.ID != "" && (exit.CodeOf(err) == exit.NoLeader || exit.CodeOf(err) == exit.Timeout || client.CodeOf(err) == fsm.UnknownOutcome)
		if err != nil && !isPassing {
			return err
		}
		if err == nil {
			w.last = *e
		}

		if !slices.ContainsFunc(w.last.Nodes, func(n client.ErasureNode) bool { return !n.Confirmed && !n.Down }) {
			return nil
		}
		w.showProgress()
		if !async.Sleep(ctx, erasePause) {
			return ctx.Err()
		}
	}
}

func (w *erasureWatch) showProgress() {
	text := describeErasure(&w.last)
	switch {
	case output.IsTerminal(w.out.Stderr):
		w.out.Progress("%s", text)
	case w.out.ForPeople() && text != w.shown:
		w.out.Notef("%s", text)
	}
	w.shown = text
}

// describeErasure counts the nodes that have confirmed, and describes the first that has not.
func describeErasure(e *client.Erasure) string {
	open := slices.DeleteFunc(slices.Clone(e.Nodes), func(n client.ErasureNode) bool { return n.Confirmed })
	text := fmt.Sprintf("confirmed by %d of %s", len(e.Nodes)-len(open), format.Count(len(e.Nodes), "node"))
	if len(open) > 0 {
		text += fmt.Sprintf("; node %s: %s", open[0].Node, describeErasureNode(&open[0]))
	}
	return text
}

func describeErasureNode(n *client.ErasureNode) string {
	switch {
	case n.Confirmed:
		return "confirmed"
	case n.Obstacle != "":
		return "waiting, because " + n.Obstacle
	}
	return fmt.Sprintf("writing its store again (%d %%)", n.Percent)
}

func (w *erasureWatch) showResult() error {
	var text strings.Builder
	if w.out.ForPeople() {
		nodes := output.NewView([]output.Column[client.ErasureNode]{
			{Title: "NODE", Cell: func(n *client.ErasureNode) string { return n.Node }},
			{Title: "ERASURE", Cell: describeErasureNode},
		})
		if err := output.WriteRows(w.out, &text, nodes, w.last.Nodes); err != nil {
			return err
		}
	}

	if len(w.named.KeysBase64) == 0 {
		text.WriteString("\nEach node that has confirmed has also cleared its history of turns, for all keys and groups.\n")
	} else {
		text.WriteString("\nEach node that has confirmed has also removed the keys from its history of turns, with their messages and mentions.\n")
		text.WriteString("To clear the history of all keys and groups, run: paceline durable erase " + w.group + "\n")
	}
	text.WriteString("\nThese places may still have the values:\n")
	for _, place := range w.last.Remaining {
		text.WriteString("- " + output.EscapeField(place.Description) + "\n")
	}
	return w.out.Report(w.out.Stdout, w.last, w.last.ID, text.String())
}

package durablecmd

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
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

const (
	// shownID is how many characters of a turn's ID a table shows.
	shownID = 8
	// shownStarted is how many messages and tasks it shows of one turn.
	shownStarted = 3
)

func durableTurns(env *command.Env) *cobra.Command {
	var id string
	var follows bool
	var cmd *cobra.Command
	cmd = env.Verb("turns GROUP [KEY]", "List the recent turns of a durable key, and the failures that they have led to",
		"paceline durable turns shop anna\npaceline durable turns shop anna --id 6f1c0e4d   # its causes and its effects\n"+
			"paceline durable turns shop anna --follow\npaceline durable turns shop                      # the failed turns of all keys",
		command.Args(cobra.RangeArgs(1, 2)),
		func(ctx context.Context, c *client.Client, args []string) error {
			at := place{group: args[0]}
			if len(args) > 1 {
				at.key = args[1]
			}

			switch hasID := cmd.Flags().Changed("id"); {
			case len(args) > 1 && at.key == "":
				return exit.Usagef("KEY is empty").WithHint("leave it out to list the failed turns of all keys")
			case hasID && (id == "" || at.key == "" || follows):
				return exit.Usagef("--id needs a turn's ID and a KEY, and cannot be combined with --follow")
			case hasID:
				return showChain(ctx, env.Out, c, at, id)
			case follows:
				return followTurns(ctx, env.Out, c, at)
			}
			return listTurns(ctx, env.Out, c, at)
		})
	cmd.Long = cmd.Short + `.

Without KEY, it lists the newest failed turns of all keys. WAITS has the milliseconds in the key's queue, in the program
and in the commit, and those in reads of other keys and of indexes. A successful GET or question is left out, and the
failed tries of a turn share a line. -o wide adds each turn's kind, node, trace and whole ID.

Each node keeps the turns that it has run in a fixed amount of memory, and the failed ones longest. A deploy loses none.
A restart or the removal of the node loses them, and "paceline durable erase" removes those of its keys. A repair, an
import or a write through the storage protocol is no turn, and is not listed; "paceline audit list" has the first two.`
	cmd.Flags().StringVar(&id, "id", "", "show the turn whose `ID` begins with this, after the turns that have caused it, and before those that it has caused")
	cmd.Flags().BoolVarP(&follows, "follow", "f", false, "keep printing new turns")
	return env.Complete(cmd, durableGroupNames, durableKeyNames)
}

// turnView returns the table of turns. That of several keys also names each turn's key.
func turnView(out *output.Printer, group string, hasSeveralKeys bool) output.View[client.DurableTurn] {
	isWide := out.Format == "wide"
	return output.View[client.DurableTurn]{
		Name: func(t *client.DurableTurn) string { return t.ID },
		Columns: []output.Column[client.DurableTurn]{
			{Title: "TIME", Cell: func(t *client.DurableTurn) string { return out.Stamp(t.Time) }},
			{Title: "KEY", When: func() bool { return hasSeveralKeys }, Cell: func(t *client.DurableTurn) string { return placeOf(t).seenFrom(group) }},
			{Title: "ID", When: func() bool { return !isWide }, Cell: shortID},
			{Title: "ID", Wide: true, Cell: func(t *client.DurableTurn) string { return t.ID }},
			{Title: "KIND", Wide: true, Cell: func(t *client.DurableTurn) string { return t.Kind }},
			{Title: "CAUSE", Cell: func(t *client.DurableTurn) string { return t.Cause }},
			{Title: "VERSION", Cell: func(t *client.DurableTurn) string { return output.Dash(countUnlessZero(t.Version)) }},
			{Title: "WAITS", Cell: describeWaits},
			{Title: "NODE", Wide: true, Cell: func(t *client.DurableTurn) string { return t.Node }},
			{Title: "TRACE", Wide: true, IsOptional: true, Cell: func(t *client.DurableTurn) string { return t.TraceID }},
			{Title: "STATUS", Cell: func(t *client.DurableTurn) string { return describeResult(out, t) }},
			{Title: "DETAILS", IsOptional: true, Cell: func(t *client.DurableTurn) string { return describeDetails(t, isWide) }},
		},
	}
}

func shortID(t *client.DurableTurn) string { return t.ID[:min(len(t.ID), shownID)] }

func describeWaits(t *client.DurableTurn) string {
	waits := fmt.Sprintf("%.0f+%.0f+%.0f ms", 1000*t.QueueSeconds, 1000*t.ProgramSeconds, 1000*t.CommitSeconds)
	if t.ReadSeconds > 0 {
		waits += fmt.Sprintf(", reads %.0f ms", 1000*t.ReadSeconds)
	}
	return waits
}

func describeResult(out *output.Printer, t *client.DurableTurn) string {
	result := t.Result
	if t.Tries > 1 {
		result += fmt.Sprintf(" %d times since %s", t.Tries, out.Stamp(t.FirstTry))
	}

	switch t.Result {
	case durablekeys.TurnFailed, durablekeys.TurnReplayed, durablekeys.TurnDeferred:
		return result
	case durablekeys.TurnUnknown:
		return strconv.Itoa(t.Status) + ", but its commit was not confirmed"
	}
	return strconv.Itoa(t.Status)
}

// describeDetails says why a turn has failed, or else what it has changed.
func describeDetails(t *client.DurableTurn, isWhole bool) string {
	if t.Result == durablekeys.TurnFailed {
		return cmp.Or(t.Error, "status "+strconv.Itoa(t.Status))
	}

	var parts []string
	if t.TaskResult != "" {
		parts = append(parts, "result "+t.TaskResult)
	}
	if len(t.Listed) > 0 {
		parts = append(parts, "read index "+strings.Join(t.Listed, ", "))
	}
	if len(t.Changed) > 0 {
		parts = append(parts, "set "+strings.Join(t.Changed, ", "))
	}
	if len(t.Deleted) > 0 {
		parts = append(parts, "deleted "+strings.Join(t.Deleted, ", "))
	}
	if len(t.Indexes) > 0 {
		parts = append(parts, "index "+strings.Join(t.Indexes, ", "))
	}
	if t.Alarm != "" {
		parts = append(parts, "alarm "+t.Alarm)
	}
	for _, late := range t.Responded {
		parts = append(parts, fmt.Sprintf("responded to %.*s with %d", shownID, late.To, late.Status))
	}

	shown := t.Started
	if !isWhole {
		shown = shown[:min(len(shown), shownStarted)]
	}
	for _, l := range shown {
		switch l.Kind {
		case durablekeys.KindMessage:
			parts = append(parts, "sent to "+endOf(l).seenFrom(t.Group))
		case durablekeys.KindQuestion:
			parts = append(parts, "asked "+endOf(l).seenFrom(t.Group))
		case durablekeys.KindTask:
			parts = append(parts, strings.TrimSpace("started task "+l.Name))
		}
	}

	if more := t.Omitted + len(t.Started) - len(shown); more > 0 {
		parts = append(parts, fmt.Sprintf("%d more", more))
	}
	return strings.Join(parts, "; ")
}

// listTurns prints the turns of a key, and for people also the failures that those have led to.
func listTurns(ctx context.Context, out *output.Printer, c *client.Client, at place) error {
	list, err := turnsOf(ctx, c, at)
	if err != nil {
		return err
	}
	switch {
	case !out.ForPeople():
		return writeTurns(out, turnView(out, at.group, at.key == ""), list)
	case at.key == "":
		return showFailures(ctx, out, c, at, list)
	}

	if err := writeTurns(out, turnView(out, at.group, false), list); err != nil {
		return err
	}
	if len(list.Turns) == 0 {
		if _, err := c.GetDurableKey(ctx, at.group, at.key, "", client.WithLimit(1)); client.CodeOf(err) == fsm.NotFound {
			out.Notef("the key has no values either; check its spelling")
		}
	}
	noteSince(out, list)

	w := newWalk(c, at, list)
	caused := w.failuresCausedBy(ctx, at)
	if len(caused) > 0 {
		_, _ = fmt.Fprint(out.Stdout, "\nThis key has led to failed turns of other keys:\n") // the table reports a failed write
		err = output.WriteTable(out, out.Stdout, turnView(out, at.group, true), caused)
	}
	w.explainGaps(out)

	suggestSaving(out, append(openFailures(list.Turns), caused...))
	return err
}

// showFailures prints the failed turns of all keys for people, and says which have succeeded since.
func showFailures(ctx context.Context, out *output.Printer, c *client.Client, at place, list *client.DurableTurns) error {
	w := newWalk(c, at, list)
	successes := w.laterSuccesses(ctx, list.Turns)

	view := turnView(out, at.group, true)
	view.Columns = slices.Insert(view.Columns, len(view.Columns)-1, output.Column[client.DurableTurn]{
		Title: "SUCCEEDED", IsOptional: true, Cell: func(t *client.DurableTurn) string {
			if at, exists := successes[t.ID]; exists {
				return out.Stamp(at)
			}
			return ""
		},
	})
	err := writeTurns(out, view, list)
	noteSince(out, list)
	if len(w.gaps) > 0 {
		out.Notef("not all of these turns were checked for a later success")
	}

	suggestSaving(out, slices.DeleteFunc(openFailures(list.Turns), func(t client.DurableTurn) bool { return !successes[t.ID].IsZero() }))
	return err
}

func noteSince(out *output.Printer, list *client.DurableTurns) {
	out.Notef("the present nodes have all their turns since %s", out.Moment(list.Since))
}

func writeTurns(out *output.Printer, view output.View[client.DurableTurn], list *client.DurableTurns) error {
	noteMissing(out, list.MissingNodes)
	switch {
	case out.ForPrograms() && out.Format != "jsonl":
		return out.Encode(list)
	case out.ForPeople() && len(list.Turns) == 0:
		out.Notef("no turns found")
		return nil
	}
	return output.WriteRows(out, out.Stdout, view, list.Turns)
}

func noteMissing(out *output.Printer, nodes []string) {
	if len(nodes) > 0 {
		out.Notef("turns may be missing, because these nodes did not respond: %s", strings.Join(nodes, ", "))
	}
}

// suggestSaving prints the command that saves the last of some failed turns which can be saved.
func suggestSaving(out *output.Printer, failures []client.DurableTurn) {
	for _, t := range slices.Backward(failures) {
		if !t.Savable {
			continue
		}

		group := t.Group
		if strings.HasPrefix(t.Key, "-") {
			group = "-- " + group
		}
		if t.KeyBase64 == "" && output.EscapeField(t.Key) == t.Key { // the line would name another key
			out.Notef("to save the failed turn for a test: paceline durable save-turn %s %s %s", group, output.ShellWord(t.Key), shortID(&t))
		}
		return
	}
}

// showChain prints a turn between its causes and its effects.
func showChain(ctx context.Context, out *output.Printer, c *client.Client, at place, id string) error {
	list, err := turnsOf(ctx, c, at)
	if err != nil {
		return err
	}
	turn, err := findTurn(ctx, c, at, list.Turns, id)
	if err != nil {
		noteMissing(out, list.MissingNodes)
		return err
	}

	w := newWalk(c, at, list)
	chain := *list
	chain.Turns = w.chainOf(ctx, turn)
	err = writeTurns(out, turnView(out, at.group, true), &chain)
	w.explainGaps(out)
	if out.ForPeople() {
		suggestSaving(out, openFailures(chain.Turns))
	}
	return err
}

// Package durablecmd has the commands with which operators read and repair durable keys.
package durablecmd

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// Command makes `paceline durable`.
func Command(env *command.Env) *cobra.Command {
	cmd := command.Noun("durable", "Inspect and repair the durable keys of a group", durableList(env), durableGet(env), durableIndex(env),
		durableSet(env), durableDelete(env), durableErase(env), durableRing(env), durableCancel(env), durableMessages(env), durableRetry(env), durableDiscard(env),
		durableTasks(env), durableRetryTasks(env), durableCancelTasks(env), durableTurns(env), durableSaveTurn(env),
		durablePause(env), durableResume(env), durableRestore(env), durableExport(env), durableImport(env), durableSend(env), durableDropResponses(env))
	cmd.Long = cmd.Short + `.

A group gets durable keys with --turns or --durable. They are stored in the keyspace GROUP-data, which stays until
"paceline keyspace delete" deletes it. Reading them needs a token with --data GROUP-data:r. Changing them needs the role
deployer for the group, and --data GROUP-data:rw. An admin may do both. The audit trail records both, without the keys.`
	return cmd
}

// durableGroupNames completes the groups that have data, also deleted ones.
func durableGroupNames(ctx context.Context, c *client.Client, _ []string) (names []string, err error) {
	keyspaces, err := command.AllPages(ctx, c.ListKeyspaces)
	for _, k := range keyspaces {
		if k.Name == fsm.DurableDataName(k.Durable) {
			names = append(names, k.Durable)
		}
	}
	return names, err
}

// durableKeyNames completes the first keys of a group.
func durableKeyNames(ctx context.Context, c *client.Client, args []string) ([]string, error) {
	keys, err := c.ListDurableKeys(ctx, args[0], "", client.WithLimit(command.CompletionLimit))
	return command.NamesOf(keys, err, exactDurableKey)
}

func durableKeyView(out *output.Printer) output.View[client.DurableKey] {
	return output.View[client.DurableKey]{
		Name: exactDurableKey,
		Columns: []output.Column[client.DurableKey]{
			{Title: "KEY", Cell: func(k *client.DurableKey) string { return output.Abbreviate(exactDurableKey(k)) }},
			{Title: "REVISION", Cell: func(k *client.DurableKey) string { return strconv.FormatUint(k.Revision, 10) }},
			{Title: "VALUES", Cell: func(k *client.DurableKey) string { return strconv.Itoa(k.Count) }},
			{Title: "BYTES", Cell: func(k *client.DurableKey) string { return strconv.Itoa(k.Bytes) }},
			{Title: "ALARM", Cell: func(k *client.DurableKey) string { return describeAlarm(out, k.Alarm) }},
			{Title: "PAUSED", IsOptional: true, Cell: describePause},
			{Title: "RECEIPTS", IsOptional: true, Cell: func(k *client.DurableKey) string { return format.CountAndBytes(k.Receipts, k.ReceiptBytes) }},
			{Title: "DEFERRED", IsOptional: true, Cell: describeDeferred},
			{Title: "MESSAGES", IsOptional: true, Cell: func(k *client.DurableKey) string { return format.CountAndBytes(k.Messages, k.MessageBytes) }},
			{Title: "TASKS", IsOptional: true, Cell: func(k *client.DurableKey) string { return countUnlessZero(k.Tasks) }},
			{Title: "LISTENERS", IsOptional: true, Cell: func(k *client.DurableKey) string { return countUnlessZero(k.Listeners) }},
			{Title: "FAILING MESSAGES", IsOptional: true, Cell: func(k *client.DurableKey) string { return describeMessages(out, k.Outbox) }},
		},
	}
}

func exactDurableKey(k *client.DurableKey) string { return output.ExactKey(k.Key, k.KeyBase64) }

func describeAlarm(out *output.Printer, a *client.DurableAlarm) string {
	switch {
	case a == nil:
		return "-"
	case a.NextTry.IsZero():
		return out.Stamp(a.At)
	case a.Failures == 0:
		return out.Stamp(a.At) + ", being delivered"
	}

	return fmt.Sprintf("%s, failed %s %s", out.Stamp(a.At), format.Count(a.Failures, "time"), describeLastFailure(out, a.LastError, a.NextTry))
}

func describeMessages(out *output.Printer, outbox *client.DurableOutbox) string {
	if outbox == nil {
		return ""
	}

	parts := make([]string, len(outbox.Failing))
	for n, m := range outbox.Failing {
		to := receiverText(m.ToGroup, output.ExactKey(m.To, m.ToBase64))
		parts[n] = fmt.Sprintf("to %s, failed %s %s", to, format.Count(m.Failures, "time"), describeLastFailure(out, m.LastError, m.NextTry))
	}
	return strings.Join(parts, "; ")
}

func describeDeferred(k *client.DurableKey) string {
	if k.Deferred == 0 {
		return ""
	}
	return strconv.Itoa(k.Deferred)
}

func durableList(env *command.Env) *cobra.Command {
	var prefix string
	var isFailing, isPaused, isEmpty bool
	var biggest int
	var cmd *cobra.Command
	cmd = command.ListVerb(env, "list GROUP", "List durable keys with their alarms",
		"paceline durable list auction\npaceline durable list auction --prefix 4\npaceline durable list auction --failing\npaceline durable list auction --biggest 10\npaceline durable list auction --empty", command.Exactly(1), durableKeyView(env.Out),
		func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[client.DurableKey], error) {
			if cmd.Flags().Changed("biggest") {
				return biggestKeys(ctx, cmd, c, args[0], prefix, biggest)
			}
			if isEmpty {
				opts = append(opts, client.WithFilter("empty", "true"))
			}
			if isFailing {
				opts = append(opts, client.WithFilter("failing", "true"))
			}
			if isPaused {
				opts = append(opts, client.WithFilter("paused", "true"))
			}
			return c.ListDurableKeys(ctx, args[0], prefix, opts...)
		})
	cmd.Flags().StringVar(&prefix, "prefix", "", "only show keys with this prefix")
	cmd.Flags().BoolVar(&isFailing, "failing", false, "only show keys whose alarms, tasks, closing turns or sent messages keep failing: of each node, the few that have failed most often")
	cmd.Flags().BoolVar(&isPaused, "paused", false, "only show paused keys")
	cmd.Flags().IntVar(&biggest, "biggest", 0, "read all keys, and only show the `N` with the most bytes of values, receipts and waiting messages")
	cmd.Flags().BoolVar(&isEmpty, "empty", false, "instead show the keys that have no values and no alarm, but receipts or waiting messages")
	addBusiest(env, cmd)
	return env.Complete(cmd, durableGroupNames)
}

func durableGet(env *command.Env) *cobra.Command {
	var prefix, cursor string
	var limit int
	cmd := env.Verb("get GROUP KEY", "Show the values, the alarm and the index entries of a durable key",
		"paceline durable get auction 42\npaceline durable get chat lobby --prefix message/ -o json", command.Exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			state, err := c.GetDurableKey(ctx, args[0], args[1], prefix, client.WithLimit(limit), client.WithCursor(cursor))
			if err != nil {
				return err
			}
			return showDurableState(env.Out, state)
		})
	cmd.Long = cmd.Short + ".\n\nThe table shortens long values; -o wide and -o json show them in full."
	cmd.Flags().StringVar(&prefix, "prefix", "", "only show values whose names have this prefix")
	cmd.Flags().IntVar(&limit, "limit", command.MaxPage, "maximum number of values")
	cmd.Flags().StringVar(&cursor, "cursor", "", "cursor for the next page, as printed with the previous one")
	return env.Complete(cmd, durableGroupNames, durableKeyNames)
}

func showDurableState(out *output.Printer, state *client.DurableState) error {
	if out.ForPrograms() {
		return out.Encode(state)
	}

	if out.ForPeople() {
		if err := output.Show(out, durableKeyView(out), &state.DurableKey); err != nil || len(state.Values) == 0 {
			return err
		}
		_, _ = fmt.Fprintln(out.Stdout) // the table below reports a failed write
	}

	shown := func(text string) string { return abbreviateJSON(text, out.Format == "wide") }
	values := output.View[client.DurableValue]{
		Name: func(v *client.DurableValue) string { return v.Name },
		Columns: []output.Column[client.DurableValue]{
			{Title: "NAME", Cell: func(v *client.DurableValue) string { return v.Name }},
			{Title: "VALUE", Cell: func(v *client.DurableValue) string { return shown(v.JSON) }},
		},
	}
	if err := output.WriteRows(out, out.Stdout, values, state.Values); err != nil {
		return err
	}
	if state.Next != "" {
		out.Notef("more values available: --cursor %s", state.Next)
	}

	if !out.ForPeople() || len(state.Index) == 0 {
		return nil
	}
	_, _ = fmt.Fprintln(out.Stdout) // the table below reports a failed write
	return output.WriteRows(out, out.Stdout, indexEntryView(out, true), state.Index)
}

// abbreviateJSON returns the beginning of a value, or all of it. Unlike [output.Abbreviate], it keeps backslashes as they are.
func abbreviateJSON(text string, isWhole bool) string {
	const most = 100

	if characters := []rune(text); !isWhole && len(characters) > most {
		return string(characters[:most]) + "…"
	}
	return text
}

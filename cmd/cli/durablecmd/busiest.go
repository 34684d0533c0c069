package durablecmd

import (
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
)

// addBusiest gives `durable list` the flag --busiest, with which it prints another table.
func addBusiest(env *command.Env, list *cobra.Command) {
	var by string
	list.Flags().StringVar(&by, "busiest", "", "show the keys with the most turns in the last 30 to 60 s, or with --busiest=waiting those with the most waiting time; `ORDER` is turns or waiting")
	list.Flag("busiest").NoOptDefVal = "turns"
	list.Example += "\n" + command.Indent("paceline durable list auction --busiest\npaceline durable list auction --busiest=waiting --limit 3")

	listKeys := list.RunE
	rankKeys := env.Verb("", "", "", nil, func(ctx context.Context, c *client.Client, args []string) error {
		opts := []client.Option{client.WithFilter("by", by)}
		if limit, _ := list.Flags().GetInt("limit"); limit != 0 {
			opts = append(opts, client.WithLimit(limit))
		}

		busy, err := c.BusiestDurableKeys(ctx, args[0], list.Flag("prefix").Value.String(), opts...)
		if err != nil {
			return err
		}
		return showBusiest(env.Out, busy)
	}).RunE

	list.RunE = func(cmd *cobra.Command, args []string) error {
		if !cmd.Flags().Changed("busiest") {
			return listKeys(cmd, args)
		}
		if err := checkBusiest(cmd, by); err != nil {
			return err
		}
		return rankKeys(cmd, args)
	}
}

func checkBusiest(list *cobra.Command, by string) (err error) {
	if by != "turns" && by != "waiting" {
		return exit.Usagef("--busiest must be turns or waiting, not %q; --limit sets the number of keys", by)
	}

	list.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && f.Name != "busiest" && f.Name != "prefix" && f.Name != "limit" {
			err = exit.Usagef("--busiest cannot be combined with --%s", f.Name)
		}
	})
	return err
}

func showBusiest(out *output.Printer, busy *client.BusyKeys) error {
	if len(busy.MissingNodes) > 0 {
		out.Notef("keys may be missing, because these nodes did not respond: %s", strings.Join(busy.MissingNodes, ", "))
	}
	if out.ForPrograms() {
		return out.Encode(busy)
	}
	if len(busy.Keys) == 0 {
		out.Notef("no key has had a turn in the last 30 s")
		return nil
	}

	exactKey := func(k *client.BusyKey) string {
		return output.ExactKey(k.Key, k.KeyBase64)
	}
	view := output.View[client.BusyKey]{
		Name: exactKey,
		Columns: []output.Column[client.BusyKey]{
			{Title: "KEY", Cell: func(k *client.BusyKey) string { return output.Abbreviate(exactKey(k)) }},
			{Title: "TURNS", Cell: func(k *client.BusyKey) string { return strconv.Itoa(k.Turns) }},
			{Title: "TOTAL WAIT", Cell: func(k *client.BusyKey) string { return strconv.FormatFloat(k.WaitedSeconds, 'f', 1, 64) + "s" }},
			{Title: "WAITING NOW", Cell: func(k *client.BusyKey) string { return strconv.Itoa(k.Queued) }},
		},
	}
	return output.WriteRows(out, out.Stdout, view, busy.Keys)
}

// Package setasidecmd has the commands for the copies of shards that nodes have set aside.
package setasidecmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// Command makes `paceline set-aside`.
func Command(env *command.Env) *cobra.Command {
	cmd := command.Noun("set-aside", "Recover lost keys from the copies that nodes have set aside",
		list(env), diff(env), restore(env), acknowledge(env), remove(env))
	cmd.Long = cmd.Short + `.

If disks lose writes, a node with a better replica saves its keys to a file before the replica is replaced.
When such a copy has writes that the keyspace lacks, "paceline status" reports keys_lost. These commands
need an admin's token, and work for ordinary and durable keys. The durable keys of a group are in GROUP-data.`
	return cmd
}

// keyspaceNames completes the keyspaces that have copies.
func keyspaceNames(ctx context.Context, c *client.Client, _ []string) (names []string, err error) {
	copies, err := c.ListSetAside(ctx, "")
	if err != nil {
		return nil, err
	}

	for _, one := range copies.Items {
		names = append(names, one.Keyspace)
	}
	return slices.Compact(names), nil
}

func copyID(c *client.SetAsideCopy) string { return c.Node + "/" + c.Name }

func copyView(out *output.Printer) output.View[client.SetAsideCopy] {
	return output.View[client.SetAsideCopy]{
		Name: copyID,
		Columns: []output.Column[client.SetAsideCopy]{
			{Title: "COPY", Cell: copyID},
			{Title: "AGE", Cell: func(c *client.SetAsideCopy) string { return out.Age(c.SavedAt) }},
			{Title: "SIZE", Cell: func(c *client.SetAsideCopy) string { return format.Bytes(c.Bytes) }},
			{Title: "DIFFERING", Cell: describeCount},
			{Title: "VERDICT", Cell: describeVerdict},
		},
	}
}

func describeCount(c *client.SetAsideCopy) string {
	if c.Differing == 0 && c.Verdict != client.SetAsideNoLoss {
		return "-"
	}
	return strconv.Itoa(c.Differing)
}

func describeVerdict(c *client.SetAsideCopy) string {
	if c.Acknowledged {
		return c.Verdict + ", acknowledged"
	}
	return c.Verdict
}

func list(env *command.Env) *cobra.Command {
	cmd := env.Verb("list [KEYSPACE]", "List the copies that nodes have set aside, with their verdicts",
		"paceline set-aside list\npaceline set-aside list orders", command.Args(cobra.MaximumNArgs(1)),
		func(ctx context.Context, c *client.Client, args []string) error {
			copies, err := c.ListSetAside(ctx, strings.Join(args, ""))
			if err != nil {
				return err
			}

			warnOfSilence(env.Out, copies)
			return output.WriteList(env.Out, env.Out.Stdout, copyView(env.Out), copies.Items, "")
		})
	cmd.Long = cmd.Short + `.

Each node compares a new copy with the live shard once, and stores the verdict:

  lost         the copy has committed writes that the live shard lacked
  in_doubt     keys differed after the cluster had lost a part of its history
  unconfirmed  keys differed, but their writes may never have been acknowledged
  no_loss      no key differed
  pending      the live shard could not be read yet
  unknown      release 0.6.0 or earlier has saved the copy
  obsolete     keys of a multi-writer keyspace that the other replicas had deleted`
	return env.Complete(cmd, keyspaceNames)
}

func describeSilence(copies *client.SetAsideList) string {
	return fmt.Sprintf("%s %s did not respond, and may have copies", format.Noun(len(copies.SilentNodes), "node"), strings.Join(copies.SilentNodes, ", "))
}

func warnOfSilence(out *output.Printer, copies *client.SetAsideList) {
	if len(copies.SilentNodes) > 0 {
		out.Warn([]string{describeSilence(copies)})
	}
}

func errNoCopies(keyspace string) error {
	return fsm.Errorf(fsm.NotFound, "keyspace", keyspace, "has no copies that were set aside").WithHint("see: paceline set-aside list")
}

func acknowledge(env *command.Env) *cobra.Command {
	cmd := env.Verb("acknowledge KEYSPACE", "Acknowledge the lost keys of a keyspace", "paceline set-aside acknowledge orders", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			copies, err := c.AcknowledgeSetAside(ctx, args[0])
			if err != nil {
				return err
			}

			warnOfSilence(env.Out, copies)
			switch {
			case len(copies.Items) == 0:
				return errNoCopies(args[0])
			case slices.ContainsFunc(copies.Items, func(c client.SetAsideCopy) bool { return !c.Acknowledged }):
				return fsm.Errorf(fsm.Unavailable, "keyspace", args[0], "has copies that are not compared yet, and may show more losses; the others are acknowledged").
					WithHint("wait until paceline set-aside list %s shows no pending copy", args[0])
			}
			return env.Out.Say("acknowledged the copies of keyspace %[1]s; their files stay until you run: paceline set-aside delete %[1]s", args[0])
		})
	cmd.Long = `End the finding keys_lost of a keyspace. First write back the keys that you need: this command restores nothing.
The copies stay, but "diff" and "restore" then read them only if --copy names them.`
	return env.Complete(cmd, keyspaceNames)
}

func remove(env *command.Env) *cobra.Command {
	var yes bool
	cmd := env.Verb("delete KEYSPACE", "Delete the copies of a keyspace on all nodes", "paceline set-aside delete orders", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			before, err := c.ListSetAside(ctx, args[0])
			if err != nil {
				return err
			}
			if len(before.Items) == 0 && len(before.SilentNodes) == 0 {
				return errNoCopies(args[0])
			}

			effect := fmt.Sprintf("This deletes %s that nodes have set aside for keyspace %s. No key can be written back from them afterwards.",
				format.Count(len(before.Items), "file"), args[0])
			if err := env.In.Confirm(ctx, args[0], yes, []string{effect}); err != nil {
				return err
			}

			left, err := c.DeleteSetAside(ctx, args[0])
			if err != nil {
				return err
			}
			if err := checkDeleted(args[0], left); err != nil {
				return err
			}
			return env.Out.Say("deleted the copies of keyspace %s", args[0])
		})
	cmd.Long = cmd.Short + ".\n\nA copy stays while its verdict is pending, or it shows a loss that is not acknowledged."
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return env.Complete(cmd, keyspaceNames)
}

// checkDeleted returns an error unless all nodes have confirmed that no copy is left.
func checkDeleted(keyspace string, left *client.SetAsideList) error {
	switch {
	case len(left.Items) > 0:
		return fsm.Errorf(fsm.Conflict, "keyspace", keyspace, "keeps %s that may have lost keys; the others were deleted", format.Count(len(left.Items), "file")).
			WithHint("list the keys with paceline set-aside diff %[1]s, and choose whether to write them back with paceline set-aside restore %[1]s; "+
				"only then run: paceline set-aside acknowledge %[1]s", keyspace)
	case len(left.SilentNodes) > 0:
		return fsm.Errorf(fsm.Unavailable, "", "", "%s; those of the other nodes were deleted", describeSilence(left)).
			WithHint("run the command again when all nodes respond")
	}
	return nil
}

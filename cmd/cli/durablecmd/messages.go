package durablecmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/durablekeys"
)

func messageView(out *output.Printer) output.View[client.DurableMessage] {
	return output.View[client.DurableMessage]{
		Name: func(m *client.DurableMessage) string { return m.ID },
		Columns: []output.Column[client.DurableMessage]{
			{Title: "ID", Cell: func(m *client.DurableMessage) string { return m.ID }},
			{Title: "TO", Cell: func(m *client.DurableMessage) string {
				return receiverText(m.ToGroup, output.ExactKey(m.To, m.ToBase64))
			}},
			{Title: "DUE", Cell: func(m *client.DurableMessage) string { return out.Stamp(m.Due) }},
			{Title: "BODY", Cell: func(m *client.DurableMessage) string { return abbreviateJSON(m.JSON, out.Format == "wide") }},
			{Title: "FAILURES", IsOptional: true, Cell: func(m *client.DurableMessage) string { return failuresCell(out, m.Failures, m.LastError, m.NextTry) }},
		},
	}
}

// receiverText names the receiver of a message. group is "" for the sender's own.
func receiverText(group, key string) string {
	if group == "" {
		return output.Abbreviate(key)
	}
	return output.Abbreviate(key) + " in group " + group
}

func durableMessages(env *command.Env) *cobra.Command {
	cmd := command.ListVerb(env, "messages GROUP KEY", "List the waiting messages that a durable key has sent",
		"paceline durable messages bank anna", command.Exactly(2), messageView(env.Out),
		func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[client.DurableMessage], error) {
			return c.ListDurableMessages(ctx, args[0], args[1], opts...)
		})
	return env.Complete(cmd, durableGroupNames, durableKeyNames)
}

func durableDiscard(env *command.Env) *cobra.Command {
	var id, to, toGroup, kindName string
	var isAll bool
	var cmd *cobra.Command
	cmd = env.Verb("discard GROUP KEY", "Discard waiting messages that a durable key has sent, or other work of the key",
		"paceline durable discard bank anna --id 6f1c0e4d9a7b43f2a1c5d8e0b3f79a26\npaceline durable discard bank anna --to ben\n"+
			"paceline durable discard chat lobby --kind close --all", command.Exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			kind, err := workKindOf(kindName)
			if err != nil {
				return err
			}
			if kindName != durablekeys.KindMessage && (command.FirstGiven(cmd, "to", "to-group") != "" || (id != "") == isAll) {
				return exit.Usagef("choose the %ss with --id or --all", kind.noun)
			}

			// An unset variable must not widen the choice.
			isBlank := (id == "" && cmd.Flags().Changed("id")) || (to == "" && cmd.Flags().Changed("to"))
			if isSelective := id != "" || to != ""; isSelective == isAll || isBlank {
				return &exit.UsageError{Text: "choose the messages with --id or --to, or with --all", Hint: "`paceline durable messages` lists them"}
			}

			if cmd.Flags().Changed("to-group") && (toGroup == "" || to == "") {
				return exit.Usagef("--to-group needs the name of a group, and --to")
			}

			if kindName == durablekeys.KindTask {
				if id, err = expandTaskID(ctx, c, args[0], args[1], id); err != nil {
					return err
				}
			}

			change := changeOf(args[1], kind.discard)
			change.Message, change.ToGroup = id, toGroup
			change.To, change.ToBase64 = textOrBase64(to)
			return repairWork(ctx, env.Out, c, args[0], change, "discarded %s", kind.noun)
		})
	cmd.Long = cmd.Short + `.

What the sender has changed stays, so a discarded transfer is debited and never credited. A message may have taken effect
just before it is discarded, but none does after the command has succeeded.

The program gets no turn for a discarded task or closing turn, so its values may keep a client that has left.

` + loopHelp
	cmd.Flags().StringVar(&id, "id", "", "discard the message or task with this ID, or the closing turn of this listener")
	kindFlag(cmd, &kindName)
	cmd.Flags().StringVar(&to, "to", "", "discard the messages to this key")
	cmd.Flags().StringVar(&toGroup, "to-group", "", "the group of the key in --to, if it is another one")
	cmd.Flags().BoolVar(&isAll, "all", false, "discard all of the key's work of that kind; its messages include its timers")
	return env.Complete(cmd, durableGroupNames, durableKeyNames)
}

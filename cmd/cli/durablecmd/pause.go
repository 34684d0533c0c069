package durablecmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/durablekeys"
)

// loopHelp is in the help of pause and of discard.
const loopHelp = `To end a loop of messages between the keys anna and ben, run these in this order:

  paceline durable pause bank anna
  paceline durable discard bank anna --all
  paceline durable discard bank ben --to anna
  paceline durable resume bank anna`

func durablePause(env *command.Env) *cobra.Command {
	cmd := env.Verb("pause GROUP KEY", "Pause the messages to a durable key, and its alarm",
		"paceline durable pause bank anna", command.Exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			if _, err := apply(ctx, c, args[0], changeOf(args[1], durablekeys.Pause)); err != nil {
				return err
			}

			if isMissing(ctx, c, args[0], args[1]) {
				env.Out.Notef("note: key %s has no values and no alarm", output.Abbreviate(args[1]))
			}
			return env.Out.Say("key %s is paused", output.Abbreviate(args[1]))
		})
	cmd.Long = cmd.Short + `.

They wait until "paceline durable resume", also one that is running now. The key still serves requests, and the messages
that it has sent to other keys are still delivered. Deleting the key leaves it paused.

` + loopHelp
	return env.Complete(cmd, durableGroupNames, durableKeyNames)
}

func durableResume(env *command.Env) *cobra.Command {
	cmd := env.Verb("resume GROUP KEY", "Deliver the messages and the alarm of a paused durable key again",
		"paceline durable resume bank anna", command.Exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			before, readErr := summaryOf(ctx, c, args[0], args[1]) // a damaged key must stay resumable
			if _, err := apply(ctx, c, args[0], changeOf(args[1], durablekeys.Resume)); err != nil {
				return err
			}

			if readErr == nil && !before.Paused {
				return env.Out.Say("key %s was not paused", output.Abbreviate(args[1]))
			}
			return env.Out.Say("key %s is resumed", output.Abbreviate(args[1]))
		})
	cmd.Long = cmd.Short + ".\n\nDeliveries begin within 10 seconds. \"paceline durable list GROUP --paused\" lists the paused keys."
	return env.Complete(cmd, durableGroupNames, durableKeyNames)
}

func describePause(k *client.DurableKey) string {
	if k.Paused {
		return "yes"
	}
	return ""
}

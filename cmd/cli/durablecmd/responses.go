package durablecmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func durableDropResponses(env *command.Env) *cobra.Command {
	cmd := env.Verb("drop-responses GROUP", "Free the space of the responses that a group has stored for Idempotency-Keys",
		"paceline durable drop-responses carts", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			dropped, err := c.DropDurableResponses(ctx, args[0])
			if err != nil {
				return err
			}
			if env.Out.ForPrograms() {
				return env.Out.Encode(dropped)
			}
			return env.Out.Say("dropped %s of group %s (%s)", format.Count(dropped.Responses, "stored response"), args[0], format.Bytes(int64(dropped.Bytes)))
		})
	cmd.Long = cmd.Short + `.

Each receipt stays until it expires, so a repeated request never runs again. It gets the status of its first response,
but no body and no headers, not even Location. Values, alarms and messages do not change.

The command also works on a full store, and you can safely run it again. The nodes' files keep the bodies for up to a
day, or until "paceline durable erase GROUP".`
	return env.Complete(cmd, durableGroupNames)
}

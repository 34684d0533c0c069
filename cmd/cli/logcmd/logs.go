// Package logcmd has the command logs.
package logcmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/logs"
	"github.com/pacelinehq/paceline/fsm"
)

// Command makes `paceline logs`.
func Command(env *command.Env) *cobra.Command {
	var o client.LogOptions
	var access *accessLog
	cmd := env.Verb("logs GROUP|INSTANCE", "Show the logs of a group's instances, or its requests",
		"paceline logs web\npaceline logs web -f --tail 5\npaceline logs web --since 10m --timestamps\npaceline logs 7QK3ZN\npaceline logs web --access -f --status 5xx", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if access.isWanted() {
				return access.run(ctx, c, args[0], o)
			}

			_, err := c.GetGroup(ctx, args[0])
			if err == nil {
				return logs.PrintGroup(ctx, env.Out, c, args[0], o)
			}
			if client.CodeOf(err) != fsm.NotFound {
				return err
			}
			id, err := command.WholeID(ctx, c, args[0])
			if err == nil {
				err = logs.PrintInstance(ctx, env.Out, c, id, o)
			}
			if client.CodeOf(err) == fsm.NotFound {
				return &client.Problem{Title: "Not found", Code: fsm.NotFound, Detail: fmt.Sprintf("no group or instance named %q", args[0]), Hint: "see: paceline group list"}
			}
			return err
		})
	cmd.Long = cmd.Short + ".\n\nThe logs include the last instance that failed. The values of an instance's secrets, and API tokens, are shown as *."
	logs.Flags(env.Out, cmd, &o)
	access = accessLogFlags(env.Out, cmd)
	return env.Complete(cmd, command.GroupNames)
}

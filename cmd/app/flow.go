package app

import (
	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/app/flow"
	"github.com/pacelinehq/paceline/cmd/app/source"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
)

func flowCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "flow PATH...",
		Short: "Run a test's requests across durable keys, without a cluster",
		Long: `Keep the durable keys of the services in each PATH's paceline.yaml in memory, for one test. The test
starts this command, and runs the handlers itself. The starters of "paceline new" have a file "flow" for
that, and a test that uses it.

Replies are checked and applied by the code of a node, with values, indexes, questions, messages, alarms and
tasks. There are no listeners and no proxy. A request ends when all work that is due has run, and time
passes only when the test waits. A reply that is not valid, a message or a question that fails, and a
request that a node would refuse, as for a wrong cursor, are errors and have no response.

Each line of the input is a step in JSON: {"wait": SECONDS}, or a request with "key" and optionally "group",
"method", "path", "headers", and "body" or "text". For each run of a turn, the command prints a line with
"group" and "turn", and reads the reply as the next line. The step ends with a line that has "response",
"error", or nothing.`,
		Example: `  printf '%s\n' '{"key": "anna"}' '{"body": "the reply"}' | paceline flow ./cart`,
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, paths []string) error {
			if len(paths) == 0 {
				return exit.Usagef("flow needs the folder of a service").WithHint("for example: paceline flow .")
			}
			services, err := source.ReadServices(paths)
			if err != nil {
				return err
			}
			return flow.Serve(cmd.Context(), services, cmd.InOrStdin(), cmd.OutOrStdout())
		},
	}
}

package app

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/app/sample"
)

func sampleCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "sample",
		Short: "Run the sample application (@sample in templates)",
		Long: `Run the sample application: an HTTP server on $PORT with /healthz, /work?ms=,
/sleep?ms=, /whoami and /metrics. Nodes run it for templates whose command is
"@sample"; you can also run it directly to try it out.

In a group with "--shard-key path:2 --durable", POST /counters/NAME adds one to
a durable counter, and GET reads it. With "--turns" instead of "--durable", it is
a bank: POST /accounts/NAME with {"to": "ben", "amount": 5} pays, and GET reads
the balance.

"paceline sample load HOST PROXY..." is a client instead. For five minutes, it
sends 100 requests per second for HOST to those proxies that are on this machine.`,
		Example: "  PORT=8080 paceline sample\n  paceline sample load sample.localhost 127.0.0.1:7780",
		RunE: func(cmd *cobra.Command, args []string) error {
			if code := sample.Main(cmd.Context(), args, os.Getenv, cmd.OutOrStdout()); code != 0 {
				os.Exit(code)
			}
			return nil
		},
	}
}

package app

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/node/credentials"
	"github.com/pacelinehq/paceline/fsm"
)

func keygenCommand() *cobra.Command {
	var ifMissing bool
	cmd := &cobra.Command{
		Use:   "keygen FILE",
		Short: "Generate a key that secures traffic between nodes",
		Long: `Write a new cluster key to FILE, readable only by you.

All nodes in a cluster need the same key: copy the file to every machine and start each node with
--cluster-key-file FILE. Nodes then encrypt their traffic to each other and reject unauthenticated peers.
Anyone who has the key can join and control the cluster.

Nodes that all run on one machine do not need a key file: they share a key that the first node generates.`,
		Example: `  paceline keygen cluster.key
  paceline keygen --if-missing /var/lib/paceline/cluster.key`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			made, err := credentials.MakeKeyFile(args[0])
			switch {
			case err != nil:
				return err
			case !made && !ifMissing:
				return fsm.Errorf(fsm.Conflict, "file", args[0], "already exists").
					WithHint("a running cluster may depend on this key; use a different file name, or pass --if-missing to keep it")
			}

			isWritten, err := cli.Encode(cmd, map[string]any{"file": args[0], "created": made})
			if made && !isWritten {
				fmt.Fprintf(cmd.OutOrStdout(), "created %s; start each node with --cluster-key-file %s\n", args[0], args[0])
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&ifMissing, "if-missing", false, "do nothing if FILE exists")
	return cmd
}

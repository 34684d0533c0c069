package app

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/node/credentials"
)

func keygenCommand() *cobra.Command {
	var ifMissing bool
	cmd := &cobra.Command{
		Use:   "keygen FILE",
		Short: "Make the key that closes a cluster to strangers",
		Long: `Write a new cluster key to FILE, which only you can read.

All nodes of a cluster need the same key: copy the file to every machine, and start each node with --cluster-key-file
FILE. Nodes then encrypt what they say to each other, and speak to nobody else. Whoever has the key can join the cluster
and command it.

Nodes that all run on this machine need no key file: they share one that the first of them makes.`,
		Example: `  paceline keygen cluster.key
  paceline keygen --if-missing /etc/paceline/cluster.key`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			made, err := credentials.MakeKeyFile(args[0])
			switch {
			case err != nil:
				return err
			case made:
				fmt.Fprintf(cmd.OutOrStdout(), "%s made; start each node with --cluster-key-file %s\n", args[0], args[0])
			case !ifMissing:
				return fsm.Errorf(fsm.Conflict, "file", args[0], "exists").
					WithHint("a running cluster may need this key; choose another name, or keep the file with --if-missing")
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&ifMissing, "if-missing", false, "do nothing if FILE exists")
	return cmd
}

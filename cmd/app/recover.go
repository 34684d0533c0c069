package app

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/fsm"
)

// recoveryProcedure is the one place that lists the steps; e2e.TestRecoveryProcedure runs them.
var recoveryProcedure = output.WithDocsCommand("docs/backup-and-recovery.md#recover-from-a-lost-quorum")

func recoverCommand() *cobra.Command {
	var name, dir string
	var force bool
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Recover a cluster that has permanently lost its quorum",
		Long: `Make a stopped node the only voter of its cluster, by rewriting the Raft
configuration in its data directory. Use it only if a majority of the voters is
permanently lost: writes that only they had are discarded.

Without --force it changes nothing and prints the last index of the node's log.
Use --force on one node only, the survivor with the highest index.

Never empty the data directory of a survivor: it holds volumes, keyspace data and
artifacts that may exist nowhere else. On the other survivors, rename the
directory "raft" in it and nothing else.

This is one step of a procedure that also needs "paceline keyspace recover".
Follow ` + recoveryProcedure,
		Example: `  paceline recover --name n1 --data-dir /var/lib/paceline
  paceline recover --name n1 --data-dir /var/lib/paceline --force`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if name == "" || dir == "" {
				return fsm.Errorf(fsm.Invalid, "recovery", "", "requires --name and --data-dir of the stopped node")
			}
			report, err := node.Recover(name, dir, force)
			if err != nil {
				return err
			}
			if isWritten, err := cli.Encode(cmd, report); isWritten {
				return err
			}
			w := cmd.OutOrStdout()
			fmt.Fprintf(w, "node        %s of cluster %s\n", report.Name, report.ClusterID)
			fmt.Fprintf(w, "log         up to index %d of term %d, snapshot at %d\n", report.LastIndex, report.LastTerm, report.SnapshotIndex)
			fmt.Fprintf(w, "holds       %d groups, %d instances\n", report.Groups, report.Instances)
			fmt.Fprintf(w, "voters      %s\n", strings.Join(report.OldVoters, ", "))
			fmt.Fprintf(w, "new voters  %s\n\n%s\n", strings.Join(report.NewVoters, ", "), recoveryHint(report.DryRun))
			return nil
		},
	}
	cmd.Flags().StringVar(&name, "name", "", "name of the stopped node")
	cmd.Flags().StringVar(&dir, "data-dir", "", "data directory of the stopped node")
	cmd.Flags().BoolVar(&force, "force", false, "rewrite the configuration; without this flag, nothing is changed")
	return cmd
}

func recoveryHint(dryRun bool) string {
	if dryRun {
		return "Nothing was changed. Compare the last index on all surviving nodes, and use --force only on\n" +
			"the one with the highest. See " + recoveryProcedure
	}

	return "Done. Start this node. On the other survivors, rename only the directory raft: the rest of the\n" +
		"data directory may hold the last copy of your data. Keyspaces need \"paceline keyspace recover\".\n" +
		"Continue with " + recoveryProcedure
}

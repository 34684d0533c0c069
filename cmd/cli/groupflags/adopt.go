package groupflags

import (
	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
)

// AdoptDataHelp is the help of --adopt-data.
const AdoptDataHelp = "let a new group use the durable keys, tasks and volumes that a deleted group of its name has left"

// AdoptDataFlag adds --adopt-data to a command that can create a group.
func AdoptDataFlag(cmd *cobra.Command) {
	cmd.Flags().Bool("adopt-data", false, AdoptDataHelp)
}

// AdoptData returns the option for --adopt-data, if it is set. A command need not have the flag.
func AdoptData(cmd *cobra.Command) []client.Option {
	if adopts, _ := cmd.Flags().GetBool("adopt-data"); !adopts {
		return nil
	}
	return []client.Option{client.WithAdoptData()}
}

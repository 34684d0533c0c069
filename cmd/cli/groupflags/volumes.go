package groupflags

import (
	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
)

// ChangeVolumesHelp is the help of --change-volumes.
const ChangeVolumesHelp = "allow a version that drops a volume, or mounts it elsewhere; no data is deleted"

// ChangeVolumesFlag adds --change-volumes to a command.
func ChangeVolumesFlag(cmd *cobra.Command) {
	cmd.Flags().Bool("change-volumes", false, ChangeVolumesHelp)
}

// AllowsVolumeChanges reports whether --change-volumes is set. A command need not have the flag.
func AllowsVolumeChanges(cmd *cobra.Command) bool {
	allows, _ := cmd.Flags().GetBool("change-volumes")
	return allows
}

// ChangeVolumes returns the option for --change-volumes, if it is set.
func ChangeVolumes(cmd *cobra.Command) []client.Option {
	if !AllowsVolumeChanges(cmd) {
		return nil
	}
	return []client.Option{client.WithChangeVolumes()}
}

// Package groupflags has the flags of a group, which the commands group and deploy share.
package groupflags

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
)

// Fields are the flags of a group that group create, group update and deploy share.
func Fields(cmd *cobra.Command, f *spec.Fields) {
	f.Integer(cmd, "min", "minSize", "minimum number of instances")
	f.Integer(cmd, "max", "maxSize", "maximum number of instances")
	f.List(cmd, "zone", "zones", "zone to place instances in (repeatable)")
	placementFields(cmd, f)
	projectFields(cmd, f)
	f.Integer(cmd, "priority", "priority", "priority for scarce capacity, from 0 to 1000; below --min, the group may displace instances of lower ones")
	serviceFields(cmd, f)
	httpsFields(cmd, f)
	updateFields(cmd, f)
	scalingFields(cmd, f)
	ChangeVolumesFlag(cmd)
	spec.ConfirmFlag(cmd)
	groupBackupFields(cmd, f)
}

// groupBackupFields are the flags that say how a group's volumes are backed up.
func groupBackupFields(cmd *cobra.Command, f *spec.Fields) {
	cmd.Flags().String("backup", "", "how the volumes are backed up: files, commands, none, or auto (the default: the template's commands, or else files)")
	f.Tie(cmd, "backup", "backup.method", backupMethod)
	command.CompleteWords(cmd, "backup", backupMethods...)

	f.Duration(cmd, "backup-max-pause", "backup.maxPause", "how long a backup of the files may pause the program, at most 1m (default 5s)")
}

var backupMethods = []string{string(fsm.BackupByFiles), string(fsm.BackupByCommands), string(fsm.BackupExcluded), "auto"}

// backupMethod reads --backup. The value auto removes the field.
func backupMethod(cmd *cobra.Command) (any, error) {
	method := cmd.Flags().Lookup("backup").Value.String()
	switch {
	case method == "auto":
		return nil, nil
	case !slices.Contains(backupMethods, method):
		return nil, &exit.UsageError{Text: "--backup must be files, commands, none or auto", Hint: "to give the template a dump command, use --backup-dump"}
	}
	return method, nil
}

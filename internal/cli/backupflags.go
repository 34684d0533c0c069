package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/fsm"
)

// groupBackupFields are the flags that say how a group's volumes are backed up.
func groupBackupFields(cmd *cobra.Command, f *fields) {
	cmd.Flags().String("backup", "", "how the volumes are backed up: files, commands, none, or auto (the default: the template's commands, or else files)")
	f.tie(cmd, "backup", "backup.method", backupMethod)
	_ = cmd.RegisterFlagCompletionFunc("backup", cobra.FixedCompletions(backupMethods, cobra.ShellCompDirectiveNoFileComp))

	f.span(cmd, "backup-max-pause", "backup.maxPause", "how long a backup of the files may pause the program, at most 1m (default 5s)")
}

var backupMethods = []string{string(fsm.BackupByFiles), string(fsm.BackupByCommands), string(fsm.BackupExcluded), "auto"}

func backupMethod(cmd *cobra.Command) (any, error) {
	method := cmd.Flags().Lookup("backup").Value.String()
	switch {
	case method == "auto":
		return nil, nil
	case !slices.Contains(backupMethods, method):
		return nil, &usageError{text: "--backup must be files, commands, none or auto", hint: "to give the template a dump command, use --backup-dump"}
	}
	return method, nil
}

// backupFields are the flags of a template's backup commands.
func backupFields(cmd *cobra.Command, f *fields) {
	cmd.Flags().String("backup-dump", "", "command that writes the volumes' data to standard output for a backup, such as pg_dumpall; '' removes both commands")
	cmd.Flags().String("backup-restore", "", "command that loads that dump from standard input")
	cmd.Flags().Bool("backup-restore-before-start", false, "run that command before the instance starts, because it writes the program's files")
	f.tie(cmd, "backup-dump", "backup", backupCommands)
	f.tie(cmd, "backup-restore", "backup", backupCommands)
	f.tie(cmd, "backup-restore-before-start", "backup", backupCommands)
}

func backupCommands(cmd *cobra.Command) (any, error) {
	commands := map[string]any{}
	for _, field := range []string{"dump", "restore"} {
		flag := cmd.Flags().Lookup("backup-" + field)
		line := flag.Value.String()
		words := strings.Fields(line)

		switch {
		case !flag.Changed:
		case len(words) == 0:
			return nil, nil
		case strings.ContainsAny(line, "'\"\\&|;<>$`"):
			return nil, &usageError{
				text: "--" + flag.Name + " is split on spaces and does not support shell syntax",
				hint: "put the command in a script, or set backup." + field + " to a list in a file",
			}
		default:
			commands[field] = words
		}
	}

	if flag := cmd.Flags().Lookup("backup-restore-before-start"); flag.Changed {
		commands["restoreBeforeStart"] = flag.Value.String() == "true"
	}
	return commands, nil
}

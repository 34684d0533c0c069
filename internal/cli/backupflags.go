package cli

import (
	"strings"

	"github.com/spf13/cobra"
)

// backupFields are the flags of a template's backup commands.
func backupFields(cmd *cobra.Command, f *fields) {
	cmd.Flags().String("backup-dump", "", "command that writes the volumes' data to standard output for a backup, such as pg_dump; '' removes both commands")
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

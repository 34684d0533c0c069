package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func backupDrill(a *app) *cobra.Command {
	var o client.DrillOptions
	var keyFile *string
	var cmd *cobra.Command
	cmd = a.verb("drill FILE", "Load each volume of a backup into an isolated scratch copy, check its health, and delete it",
		"paceline backup drill paceline.backup --recovery-key-file recovery.key\n"+
			"paceline backup drill paceline.backup --recovery-key-file recovery.key --only volume/db", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if cmd.Flags().Changed("only") && len(o.Only) == 0 {
				return usagef("--only is empty; it must name volume/GROUP")
			}

			file, key, err := a.openBackup(args[0], *keyFile)
			if err != nil {
				return err
			}
			defer func() { _ = file.Close() }()

			o.RecoveryKey = key
			report, err := sendBackup(ctx, a, c, file, key, func(file io.Reader, progress func(client.BackupProgress)) (*client.DrillReport, error) {
				return c.DrillBackup(ctx, file, o, progress)
			})
			if err != nil {
				return err
			}
			return a.showDrill(report)
		})
	cmd.Long = cmd.Short + ".\n\nThe live groups are not changed. A copy gets no traffic, and its container has no network.\n" +
		"The exit code is 1 if a volume fails, or could not be tried."

	keyFile = recoveryKeyFlag(cmd)
	cmd.Flags().StringSliceVar(&o.Only, "only", nil, "load only volume/GROUP (repeatable)")
	loadFlags(cmd, &o.LoadBeforeStart, &o.SkipDumpCheck, &o.AllowUnisolated)
	return cmd
}

// loadFlags say how volumes are loaded, by a restore or a drill.
func loadFlags(cmd *cobra.Command, beforeStart, skipCheck *[]string, unisolated *bool) {
	f := cmd.Flags()
	f.StringSliceVar(beforeStart, "load-before-start", nil, "run the restore command of volume/GROUP before its instance starts (repeatable)")
	f.StringSliceVar(skipCheck, "skip-dump-check", nil, "accept volume/GROUP without a second dump that shows its data; no effect on files (repeatable)")
	f.BoolVar(unisolated, "allow-unisolated", false, "start the copy of a process, although it can reach live services with the backup's secrets")
}

// showDrill prints the outcome of each volume, and returns an error unless the drill has passed.
func (a *app) showDrill(r *client.DrillReport) error {
	var err error
	switch {
	case a.output == "name":
		_, err = fmt.Fprintln(a.Out, cleanField(r.Backup.ID))
	case a.human():
		_, err = io.WriteString(a.Out, describeDrill(r))
	default:
		err = a.encodeLine(a.Out, r)
	}

	if err == nil && !r.Passed() {
		return errors.New("the drill has not passed: a volume has failed, or could not be tried")
	}
	return err
}

func describeDrill(r *client.DrillReport) string {
	var out labeledLines
	out.addBackup(&r.Backup)
	if len(r.Volumes) == 0 {
		out.add("note", "the file is intact, and has no volumes")
	}

	for _, v := range r.Volumes {
		label, where := v.Outcome, ""
		if v.Outcome == client.DrillFailed || v.Outcome == client.DrillSkipped {
			label = strings.ToUpper(label)
		}
		if v.Node != "" {
			where = fmt.Sprintf(" (%s on node %s)", format.Duration(v.Duration.Std().Round(time.Second)), v.Node)
		}

		out.add(label, "%s: %s%s", v.Name, v.Reason, where)
		if v.Hint != "" {
			out.add("", "  %s", v.Hint)
		}
	}

	out.addNotes(r.Notes)
	return out.String()
}

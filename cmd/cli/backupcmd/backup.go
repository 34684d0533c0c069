// Package backupcmd has the command backup.
package backupcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/volumecmd"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// Command makes `paceline backup`.
func Command(env *command.Env) *cobra.Command {
	return command.Noun("backup", "Save, verify and restore encrypted backups of the whole cluster",
		backupSave(env), backupVerify(env), backupExtract(env), backupRestore(env), backupDrill(env), backupSkipDump(env), backupScheduleCommand(env))
}

func backupSave(env *command.Env) *cobra.Command {
	var o client.BackupOptions
	cmd := env.Verb("save FILE", "Save the state, artifacts, keys and volumes to a file, or to standard output for -",
		"paceline backup save paceline.backup\npaceline backup save - --exclude keyspace/cache | ssh vault 'cat > paceline.backup'", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			meter := newProgressMeter(env.Out)
			var summary *client.BackupSummary
			save := func(w io.Writer) (err error) {
				summary, err = c.SaveBackup(ctx, w, o, meter.show)
				meter.clear()
				return err
			}

			var err error
			summaryOut := env.Out.Stdout
			switch {
			case args[0] != "-":
				err = saveToFile(args[0], save, func() bool { return summary.Incomplete() })
			case output.IsTerminal(env.Out.Stdout):
				return &exit.UsageError{Text: "a backup is binary, and standard output is a terminal", Hint: "name a file, or redirect the output"}
			default:
				summaryOut = env.Out.Stderr // standard output carries the backup
				err = save(output.Unescaped(env.Out.Stdout))
			}
			if summary == nil {
				return err
			}
			if err == nil {
				recordBackup(ctx, env.Out, c, summary)
			}
			return errors.Join(err, showBackup(env.Out, summaryOut, summary))
		})
	cmd.Long = cmd.Short + ".\n\nThe file is encrypted to the cluster's recovery key. If a dump or another part fails, the rest is saved and the exit code is 1.\n" +
		"An existing file is overwritten only if it is a backup, or empty."
	cmd.Flags().StringSliceVar(&o.Exclude, "exclude", nil, "leave out keyspace/NAME or volume/GROUP (repeatable)")
	return cmd
}

// saveToFile saves a backup at path. An incomplete backup never replaces an existing file: it goes to PATH.incomplete instead.
func saveToFile(path string, save func(io.Writer) error, isIncomplete func() bool) error {
	f, err := userfile.Create(path, userfile.Backup)
	if err != nil {
		return err
	}
	defer f.Discard()

	if err := save(f); err != nil {
		return err
	}
	if !isIncomplete() {
		return f.Commit()
	}

	err = f.CommitAs(path, userfile.New)
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := f.CommitAs(path+".incomplete", userfile.Backup); err != nil {
		return fmt.Errorf("%s is unchanged; the incomplete backup is in %s, because %v", path, cmp.Or(f.Keep(), path+".incomplete"), err)
	}
	return fmt.Errorf("%s is unchanged; the incomplete backup is in %[1]s.incomplete", path)
}

func backupVerify(env *command.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "verify FILE", Short: "Decrypt and check a whole backup, without a cluster", Args: command.Exactly(1),
		Example: command.Indent("paceline backup verify paceline.backup --recovery-key-file recovery.key"),
	}
	keyFile := command.RecoveryKeyFlag(cmd)

	cmd.RunE = func(_ *cobra.Command, args []string) error {
		if err := command.CheckFormat(env.Out); err != nil {
			return err
		}
		file, key, err := env.In.OpenBackup(args[0], *keyFile)
		if err != nil {
			return err
		}
		defer func() { _ = file.Close() }()

		meter := newProgressMeter(env.Out)
		contents, err := archive.Verify(file, key, meter.show)
		meter.clear()
		if err != nil {
			return err
		}
		return showBackup(env.Out, env.Out.Stdout, &contents.Summary)
	}
	return cmd
}

func backupRestore(env *command.Env) *cobra.Command {
	var o client.RestoreOptions
	var keyFile *string
	var yes bool
	var cmd *cobra.Command
	cmd = env.Verb("restore FILE", "Restore a backup from a file, or from standard input for -",
		"paceline backup restore paceline.backup --recovery-key-file recovery.key\n"+
			"paceline backup restore paceline.backup --recovery-key-file recovery.key --only volume/db --dry-run\n"+
			"paceline backup restore paceline.backup --recovery-key-file recovery.key --only volume/db --as db-copy\n"+
			"paceline backup restore paceline.backup --recovery-key-file recovery.key --only secret/db-password\n"+
			"paceline backup restore paceline.backup --recovery-key-file recovery.key --replace keyspace/orders --keep-live", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			switch {
			case cmd.Flags().Changed("only") && len(o.Only) == 0: // an unset variable must not restore everything
				return exit.Usagef("--only is empty; it must name state, keyspace/NAME, volume/GROUP or secret/NAME")
			case cmd.Flags().Changed("as") && o.As == "": // an unset variable must not overwrite the live group
				return exit.Usagef("--as is empty; it must be the name of the copy")
			case o.As != "" && (len(o.Only) != 1 || !strings.HasPrefix(o.Only[0], archive.Volume)):
				return &exit.UsageError{Text: "--as takes one volume", Hint: "name it, as in --only volume/db"}
			case len(o.Only) > 0 && (len(o.Replace) > 0 || o.KeepLive):
				return &exit.UsageError{Text: "--only cannot be used with --replace or --keep-live", Hint: "--only overwrites what it names, and keeps all else"}
			}

			file, key, err := env.In.OpenBackup(args[0], *keyFile)
			if err != nil {
				return err
			}
			defer func() { _ = file.Close() }()

			if len(o.Only) > 0 && !o.DryRun && o.As == "" {
				if err := confirmOnly(ctx, env, c, o.Only, yes); err != nil {
					return err
				}
			}

			o.RecoveryKey = key
			return restoreBackup(ctx, env.Out, c, file, o)
		})
	cmd.Long = cmd.Short + ".\n\nThe whole file is verified before anything changes. Live data is overwritten only if --replace or --only names it.\n" +
		"If a dump does not load, or the group is not healthy on it, the group returns to its earlier volumes.\n" +
		"If the node of a volume is down, make sure that the machine is really off: one that is only cut off still runs the old instance.\n" +
		"--dry-run lists what would change. --as loads a volume into a new, isolated group, and leaves the live one alone.\n" +
		"Durable keys that this cluster has erased since the backup are left out.\n" +
		"If a restore is interrupted, run the same command again.\n" +
		"To undo a restore of volumes that has succeeded: paceline volume revert GROUP"

	keyFile = command.RecoveryKeyFlag(cmd)
	f := cmd.Flags()
	f.StringSliceVar(&o.Replace, "replace", nil, "live data to overwrite: state, keyspace/NAME or volume/GROUP (repeatable)")
	f.BoolVar(&o.KeepLive, "keep-live", false, "keep the live data that --replace does not name, instead of failing")
	f.StringSliceVar(&o.Only, "only", nil, "restore and overwrite only this part: state, keyspace/NAME, volume/GROUP or secret/NAME (repeatable)")
	f.BoolVar(&o.DryRun, "dry-run", false, "change nothing, and list what would be changed, stopped or deleted")
	f.StringVar(&o.As, "as", "", "load the volume of --only into a new, isolated group of this name")
	f.BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation of --only")
	loadFlags(cmd, &o.LoadBeforeStart, &o.SkipDumpCheck, &o.AllowUnisolated)
	f.BoolVar(&o.Force, "force", false, "restore durable keys without the groups with which they exchange messages, which can then be lost or repeated")
	f.BoolVar(&o.IncludeErased, "include-erased", false, "also restore durable keys that this cluster has erased since the backup")
	f.BoolVar(&o.Again, "again", false, "restore the backup even if it is the one that was restored last")
	f.Uint64Var(&o.FenceAbove, "fence-above", 0, "a fencing number that all new revisions of keys must exceed")
	return cmd
}

// sendBackup checks a backup's key and the connection, and then calls send to upload the backup, with a progress meter.
func sendBackup[R any](ctx context.Context, out *output.Printer, c *client.Client, file io.Reader, key string,
	send func(io.Reader, func(client.BackupProgress)) (*R, error),
) (*R, error) {
	// A wrong file or key shows in the first bytes, before the key leaves this machine.
	var head bytes.Buffer
	if _, err := archive.NewReader(io.TeeReader(file, &head), key); err != nil {
		return nil, err
	}
	if _, err := c.Cluster(ctx); err != nil { // finds a node that responds, because the file can be read only once
		return nil, err
	}

	meter := newProgressMeter(out)
	defer meter.clear()
	return send(&meteredUpload{file: io.MultiReader(&head, file), meter: meter}, meter.show)
}

func restoreBackup(ctx context.Context, out *output.Printer, c *client.Client, file io.Reader, o client.RestoreOptions) error {
	report, err := sendBackup(ctx, out, c, file, o.RecoveryKey, func(file io.Reader, progress func(client.BackupProgress)) (*client.RestoreReport, error) {
		return c.RestoreBackup(ctx, file, o, progress)
	})
	if report == nil || (err != nil && !out.ForPeople()) { // in JSON or YAML, the error is the only document
		return err
	}
	return cmp.Or(err, out.Report(out.Stdout, report, report.Backup.ID, describeRestore(report)))
}

// confirmOnly lists the data that a restore with --only overwrites, and asks the user to confirm.
func confirmOnly(ctx context.Context, env *command.Env, c *client.Client, parts []string, yes bool) error {
	effects := []string{"This restores only these parts of the backup:"}
	for _, part := range parts {
		effect := ""
		switch {
		case part == archive.State:
			effect = "replaces all templates, groups, secrets and other settings. What the backup does not have is DELETED"
		case strings.HasPrefix(part, archive.Keyspace):
			effect = "replaces the keyspace. Its present keys are DELETED"
			if strings.HasSuffix(part, fsm.DurableDataName("")) {
				effect += ". If they are durable keys, the backup's tasks, alarms and messages run again"
			}
		case strings.HasPrefix(part, archive.Volume):
			effect = "stops the group, and loads its files or its dump into new volumes. The present ones are kept as retired copies"
		case strings.HasPrefix(part, archive.Secret):
			effect = "sets the secret, and restarts the groups that use it; schedules and notifiers get it too (--dry-run lists all). Its present value is LOST, unless you save a backup first"
		default:
			return exit.Usagef("--only takes state, keyspace/NAME, volume/GROUP or secret/NAME, not %q", part)
		}
		effects = append(effects, "  "+part+": "+effect+".")
	}
	return env.In.Confirm(ctx, "restore", yes, append(effects, downNodeWarnings(ctx, c, parts)...))
}

// downNodeWarnings returns one warning for each node that is down and holds a volume which the parts replace.
func downNodeWarnings(ctx context.Context, c *client.Client, parts []string) (warnings []string) {
	for _, part := range parts {
		group, isVolume := strings.CutPrefix(part, archive.Volume)
		if !isVolume {
			continue
		}

		for _, v := range command.VolumesOf(ctx, c, group) {
			if v.NodeDown && !slices.Contains(warnings, volumecmd.DownNodeWarning(v.Node)) {
				warnings = append(warnings, volumecmd.DownNodeWarning(v.Node))
			}
		}
	}
	return warnings
}

func backupSkipDump(env *command.Env) *cobra.Command {
	var yes bool
	cmd := env.Verb("skip-dump GROUP", "Let a group serve without the dump that it awaits after a restore", "paceline backup skip-dump db --yes", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if !yes {
				return &exit.UsageError{Text: "the group and all that link it would serve with empty or half-loaded volumes", Hint: "add --yes to confirm"}
			}

			done, err := c.SkipDump(ctx, args[0])
			if err != nil {
				return err
			}
			return env.Out.Say("%s", done.Message)
		})
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm serving without the dump")
	return env.Complete(cmd, command.GroupNames)
}

// recordBackup reports a saved backup to the cluster, which records it as the last backup of its volumes. A failure is only a note,
// because the file is valid anyway.
func recordBackup(ctx context.Context, out *output.Printer, c *client.Client, s *client.BackupSummary) {
	if len(s.VolumeIDs) == 0 {
		return
	}

	err := c.ConfirmBackup(ctx, s)
	if err != nil {
		out.Notef("note: the backup is saved, but `paceline volume list` will not show it: %v", err)
	}
}

func backupDrill(env *command.Env) *cobra.Command {
	var o client.DrillOptions
	var keyFile *string
	var cmd *cobra.Command
	cmd = env.Verb("drill FILE", "Load each volume of a backup into an isolated scratch copy, check its health, and delete it",
		"paceline backup drill paceline.backup --recovery-key-file recovery.key\n"+
			"paceline backup drill paceline.backup --recovery-key-file recovery.key --only volume/db", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if cmd.Flags().Changed("only") && len(o.Only) == 0 {
				return exit.Usagef("--only is empty; it must name volume/GROUP")
			}

			file, key, err := env.In.OpenBackup(args[0], *keyFile)
			if err != nil {
				return err
			}
			defer func() { _ = file.Close() }()

			o.RecoveryKey = key
			report, err := sendBackup(ctx, env.Out, c, file, key, func(file io.Reader, progress func(client.BackupProgress)) (*client.DrillReport, error) {
				return c.DrillBackup(ctx, file, o, progress)
			})
			if err != nil {
				return err
			}
			return showDrill(env.Out, report)
		})
	cmd.Long = cmd.Short + ".\n\nThe live groups are not changed. A copy gets no traffic, and its container has no network.\n" +
		"The exit code is 1 if a volume fails, or could not be tried. A group fails if all of its volumes that lack the option may-be-empty are empty."

	keyFile = command.RecoveryKeyFlag(cmd)
	cmd.Flags().StringSliceVar(&o.Only, "only", nil, "load only volume/GROUP (repeatable)")
	loadFlags(cmd, &o.LoadBeforeStart, &o.SkipDumpCheck, &o.AllowUnisolated)
	return cmd
}

// loadFlags adds the flags with which restore and drill load volumes.
func loadFlags(cmd *cobra.Command, beforeStart, skipCheck *[]string, unisolated *bool) {
	f := cmd.Flags()
	f.StringSliceVar(beforeStart, "load-before-start", nil, "run the restore command of volume/GROUP before its instance starts (repeatable)")
	f.StringSliceVar(skipCheck, "skip-dump-check", nil, "accept volume/GROUP without a second dump that shows its data; no effect on files (repeatable)")
	f.BoolVar(unisolated, "allow-unisolated", false, "start the copy of a process, although it can reach live services with the backup's secrets")
}

// showDrill prints the outcome of each volume, and returns an error unless the drill has passed.
func showDrill(out *output.Printer, r *client.DrillReport) error {
	err := out.Report(out.Stdout, r, r.Backup.ID, describeDrill(r))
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

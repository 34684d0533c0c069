package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func backupScheduleCommand(env *command.Env) *cobra.Command {
	list := command.ListAll(env, "list", "List backup schedules with their newest backups", "paceline backup schedule list",
		backupScheduleView(env.Out), (*client.Client).ListBackupSchedules)
	create := scheduleWriteVerb(env, "create", "Create a backup schedule", "paceline backup schedule create nightly --at '0 3 * * *' --dir /mnt/backups --keep 14")
	update := scheduleWriteVerb(env, "update", "Update a backup schedule; fields that you do not specify are unchanged", "paceline backup schedule update nightly --keep 30")
	return command.Noun("schedule", "Save backups at regular times",
		backupScheduleSet(env), create, update, command.WithWatch(list), backupScheduleShow(env), backupScheduleRun(env), backupScheduleDelete(env))
}

func backupScheduleNames(ctx context.Context, c *client.Client, _ []string) ([]string, error) {
	l, err := c.ListBackupSchedules(ctx)
	return command.NamesOf(l, err, func(b *client.BackupScheduleItem) string { return b.Name })
}

func backupScheduleFields(cmd *cobra.Command) *spec.Fields {
	f := &spec.Fields{}
	f.Text(cmd, "at", "at", "cron `expression`: minute, hour, day of month, month and day of week, such as '0 3 * * *'; or a name such as @daily")
	f.Text(cmd, "time-zone", "timeZone", "time zone of --at, such as Europe/Berlin (default UTC)")
	f.Text(cmd, "dir", "dir", "`directory` on the leading node, at or below the --backup-dir of its agent")
	cmd.Flags().String("s3", "", "bucket and directory in S3-compatible storage, as s3://BUCKET/DIRECTORY")
	f.Text(cmd, "s3-endpoint", "s3.endpoint", "`URL` of the storage service, such as https://s3.eu-central-1.amazonaws.com")
	f.Text(cmd, "s3-region", "s3.region", "region of the bucket (default: ask the service)")
	f.Text(cmd, "s3-access-key-id", "s3.accessKeyId", "ID of the access key")
	f.Text(cmd, "s3-secret", "s3.secret", "name of the secret that holds the secret access key")
	f.Bool(cmd, "s3-upload-only", "s3.uploadOnly", "the key may only upload: neither read backups back nor delete old ones")
	f.Integer(cmd, "keep", "keep", "number of backups to keep (default 7)")
	f.List(cmd, "exclude", "exclude", "leave out keyspace/NAME or volume/GROUP; repeatable")
	f.Duration(cmd, "timeout", "timeout", "give up a backup after this long (default 6h)")
	f.Bool(cmd, "paused", "paused", "start no scheduled backups, and delete no old ones")
	cmd.MarkFlagsMutuallyExclusive("dir", "s3")
	return f
}

// fillBackupSchedule adds the fields that flags set to a merge patch. A schedule has one target, so --dir sets s3 to null, and --s3
// sets dir to null.
func fillBackupSchedule(cmd *cobra.Command, f *spec.Fields, d spec.Document) error {
	if err := f.Fill(cmd, d); err != nil {
		return err
	}

	flags := cmd.Flags()
	if flags.Changed("keep") && flags.Lookup("keep").Value.String() == "0" { // the API takes 0 for omitted
		return &exit.UsageError{Text: "--keep must be at least 1", Hint: "old backups are always deleted; keep more with a higher number"}
	}
	if flags.Changed("dir") && d["s3"] == nil {
		d["s3"] = nil
	}
	if !flags.Changed("s3") {
		return nil
	}

	place, isURL := strings.CutPrefix(flags.Lookup("s3").Value.String(), "s3://")
	if !isURL {
		return &exit.UsageError{Text: "--s3 must begin with s3://", Hint: "for example: --s3 s3://backups/production --s3-endpoint https://s3.example.com"}
	}

	bucket, folder, _ := strings.Cut(place, "/")
	d.Set("s3.bucket", bucket)
	d.Set("s3.prefix", strings.Trim(folder, "/"))
	d["dir"] = nil
	return nil
}

// scheduleWriteVerb makes the verb create, update or set. The verb set creates a schedule that is missing, and updates one that
// exists.
func scheduleWriteVerb(env *command.Env, verb, short, example string) *cobra.Command {
	var file string
	var w command.WriteFlags
	var f *spec.Fields
	var cmd *cobra.Command
	cmd = env.Verb(verb+" NAME", short, example, command.Exactly(1), func(ctx context.Context, c *client.Client, args []string) error {
		changes, from, err := spec.ReadDocument(env, file, fsm.KindBackupSchedule)
		if err != nil {
			return err
		}
		if err := fillBackupSchedule(cmd, f, changes); err != nil {
			return err
		}
		if err := from.CheckBlanks(ctx, c, spec.PathOf(fsm.KindBackupSchedule, args[0]), changes); err != nil {
			return err
		}
		return from.Locate(cmd, writeBackupSchedule(ctx, env.Out, c, verb, args[0], changes, w.Options()))
	})

	f = backupScheduleFields(cmd)
	cmd.Flags().StringVarP(&file, "file", "f", "", "YAML or JSON file, or - for standard input; flags override its fields")
	if verb == "update" {
		w.Add(cmd)
	} else {
		w.AddKey(cmd)
	}
	command.GroupFlags(cmd, backupScheduleFlagGroups)
	return env.Complete(cmd, backupScheduleNames)
}

func backupScheduleSet(env *command.Env) *cobra.Command {
	cmd := scheduleWriteVerb(env, "set", "Create a backup schedule, or change the fields that you specify",
		"paceline backup schedule set nightly --at '0 3 * * *' --dir /mnt/backups --keep 14\n"+
			"paceline backup schedule set offsite --at '30 3 * * *' --s3 s3://backups/production --s3-endpoint https://s3.example.com --s3-access-key-id AKIA123 --s3-secret backup-key\n"+
			"paceline backup schedule set nightly --paused=false")
	cmd.Long = cmd.Short + `.

The leader saves each backup, reads it back, and then deletes this schedule's backups beyond --keep. With --dir,
the file lands on the node that leads at the time, so start every voter with --backup-dir, best on shared storage.
A failed or overdue backup is a problem in "paceline status". Test a new schedule with "paceline backup schedule run".`
	return cmd
}

// writeBackupSchedule creates or patches a schedule, as the verb and the schedule's existence require, and shows the result. It
// notes how many backups a lower --keep will delete, and suggests testing a new target.
func writeBackupSchedule(ctx context.Context, out *output.Printer, c *client.Client, verb, name string, changes spec.Document, opts []client.Option) error {
	old, err := c.GetBackupSchedule(ctx, name, command.Strong)
	switch {
	case client.CodeOf(err) == fsm.NotFound && verb != "update", err == nil && verb == "create": // the node refuses the second case
		err = createBackupSchedule(ctx, c, name, changes, opts)
	case err == nil && len(changes) == 0:
		err = &exit.UsageError{Text: "no changes specified", Hint: "see: paceline backup schedule " + verb + " --help"}
	case err == nil:
		_, err = c.PatchBackupSchedule(ctx, name, changes, opts...)
	}
	if err != nil {
		return err
	}

	b, err := backupScheduleItem(ctx, c, name)
	if err != nil {
		return err
	}
	if err := output.Show(out, backupScheduleView(out), b); err != nil {
		return err
	}

	keepsFewer := old != nil && !b.S3.UploadOnly && (b.Keep < old.Keep || old.S3.UploadOnly) // an upload-only schedule keeps all backups
	if keepsFewer && len(b.Status.Files) >= b.Keep {
		out.Notef("after the next backup, about %d of the %d existing ones are deleted", len(b.Status.Files)+1-b.Keep, len(b.Status.Files))
	}
	if old == nil || !old.HasTargetOf(&b.BackupSchedule) {
		if b.Dir != "" {
			out.Notef("each file lands on the node that leads at the time, so every voter needs a --backup-dir")
		}
		out.Notef("test it now: paceline backup schedule run %s", name)
	}
	return nil
}

// createBackupSchedule creates a schedule from the fields of a merge patch, without the patch's nulls.
func createBackupSchedule(ctx context.Context, c *client.Client, name string, fields spec.Document, opts []client.Option) error {
	maps.DeleteFunc(fields, func(_ string, value any) bool { return value == nil })
	raw, err := fields.JSON()
	if err != nil {
		return err
	}

	_, err = c.Raw(ctx, http.MethodPut, spec.PathOf(fsm.KindBackupSchedule, name), raw, append(opts, client.IfAbsent())...)
	if p, is := errors.AsType[*client.Problem](err); is && strings.Contains(p.Hint, "If-None-Match") {
		p.Hint = "to change it: paceline backup schedule update " + name
	}
	return err
}

// backupScheduleItem returns a schedule's entry in the list, which adds its next start. It fails if the schedule does not exist.
func backupScheduleItem(ctx context.Context, c *client.Client, name string) (*client.BackupScheduleItem, error) {
	b, err := c.GetBackupSchedule(ctx, name, command.Strong)
	if err != nil {
		return nil, err
	}
	list, err := command.AllPages(ctx, c.ListBackupSchedules, command.Strong)
	if err != nil {
		return nil, err
	}

	for k := range list {
		if list[k].Name == name {
			return &list[k], nil
		}
	}
	return &client.BackupScheduleItem{BackupSchedule: *b}, nil // it was deleted meanwhile
}

func backupScheduleShow(env *command.Env) *cobra.Command {
	cmd := env.Verb("show NAME", "Show a backup schedule with its last result and its backups", "paceline backup schedule show nightly", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			b, err := backupScheduleItem(ctx, c, args[0])
			if err != nil {
				return err
			}
			if !env.Out.ForPeople() {
				return output.Show(env.Out, backupScheduleView(env.Out), b)
			}
			return describeBackupSchedule(env.Out, b)
		})
	return env.Complete(cmd, backupScheduleNames)
}

func backupScheduleDelete(env *command.Env) *cobra.Command {
	cmd := command.DeleteVerb(env, "Delete a backup schedule; its backups stay", "paceline backup schedule delete nightly",
		"backup schedule %s deleted; its backups stay where they are", (*client.Client).DeleteBackupSchedule)
	return env.Complete(cmd, backupScheduleNames)
}

func backupScheduleRun(env *command.Env) *cobra.Command {
	var detach bool
	cmd := env.Verb("run NAME", "Save a schedule's backup now, and wait for the outcome", "paceline backup schedule run nightly", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			requested, err := c.RunBackupSchedule(ctx, args[0])
			if err != nil {
				return err
			}
			if detach {
				return env.Out.Say("backup requested; see: paceline backup schedule show %s", args[0])
			}
			return awaitScheduledBackup(ctx, env.Out, c, requested)
		})
	cmd.Long = cmd.Short + `.

It works while the schedule is paused, and exits with code 1 if the backup fails. These backups are counted
separately for --keep, so they never displace scheduled ones.`
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "return immediately instead of waiting for the backup")
	return env.Complete(cmd, backupScheduleNames)
}

// awaitScheduledBackup waits for the backup that `schedule run` has requested, and reports its outcome. That backup is the first
// attempt whose ID is above the revision of the request.
func awaitScheduledBackup(ctx context.Context, out *output.Printer, c *client.Client, requested *fsm.BackupSchedule) error {
	var last fsm.BackupAttempt
	hasEnded := func(b *fsm.BackupSchedule) bool {
		last = b.Status.Last
		isCanceled := b.Revision > requested.Revision && b.Status.RequestedAt.IsZero() && b.Status.Running.ID == 0
		return last.ID > requested.Revision || isCanceled
	}
	progress := func(b *fsm.BackupSchedule) string {
		if running := b.Status.Running; running.ID > requested.Revision {
			return "node " + running.Node + " is saving the backup"
		}
		return "waiting for the leader to start the backup"
	}

	read := command.ReaderOf(c.GetBackupSchedule, requested.Name)

	const queueAllowance = 24 * time.Hour // other schedules may run first
	err := await.Until(ctx, out, requested.TimeoutOrDefault()+queueAllowance, 0, read, hasEnded, progress)
	switch {
	case err != nil:
		return err
	case last.ID <= requested.Revision:
		return errors.New("the backup was canceled, because the schedule was changed")
	case last.Error != "":
		return fmt.Errorf("the backup failed on node %s: %s", last.Node, last.Error)
	case last.Incomplete:
		return fmt.Errorf("node %s saved %s, but it is incomplete: %s", last.Node, last.Location, last.LeftOut)
	case !out.ForPeople():
		return output.Show(out, output.View[fsm.BackupAttempt]{Name: func(b *fsm.BackupAttempt) string { return b.Location }}, &last)
	}

	if last.LeftOut != "" {
		out.Notef("left out: %s", last.LeftOut)
	}
	if last.Unverified != "" {
		out.Notef("not verified: %s", last.Unverified)
	}
	return out.Say("node %s saved %s (%s)", last.Node, output.EscapeField(last.Location), format.Bytes(last.Bytes))
}

var backupScheduleFlagGroups = []command.FlagGroup{
	{Title: "Schedule", Flags: []string{"at", "time-zone", "keep", "exclude", "timeout", "paused"}},
	{Title: "Target", Flags: []string{"dir", "s3", "s3-endpoint", "s3-region", "s3-access-key-id", "s3-secret", "s3-upload-only"}},
	spec.GeneralFlags,
}

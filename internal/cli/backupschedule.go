package cli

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
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func backupScheduleCommand(a *app) *cobra.Command {
	list := listAll(a, "list", "List backup schedules with their newest backups", "paceline backup schedule list",
		backupScheduleView(a), (*client.Client).ListBackupSchedules)
	create := backupScheduleWriter(a, "create", "Create a backup schedule", "paceline backup schedule create nightly --at '0 3 * * *' --dir /mnt/backups --keep 14")
	update := backupScheduleWriter(a, "update", "Update a backup schedule; fields that you do not specify are unchanged", "paceline backup schedule update nightly --keep 30")
	return noun("schedule", "Save backups at regular times",
		backupScheduleSet(a), create, update, watchable(list), backupScheduleShow(a), backupScheduleRun(a), backupScheduleDelete(a))
}

func backupScheduleNames(ctx context.Context, c *client.Client, _ []string) ([]string, error) {
	l, err := c.ListBackupSchedules(ctx)
	return namesOf(l, err, func(b *client.BackupScheduleItem) string { return b.Name })
}

func backupScheduleFields(cmd *cobra.Command) *fields {
	f := &fields{}
	f.text(cmd, "at", "at", "cron `expression`: minute, hour, day of month, month and day of week, such as '0 3 * * *'; or a name such as @daily")
	f.text(cmd, "time-zone", "timeZone", "time zone of --at, such as Europe/Berlin (default UTC)")
	f.text(cmd, "dir", "dir", "`directory` on the leading node, at or below the --backup-dir of its agent")
	cmd.Flags().String("s3", "", "bucket and folder in S3-compatible storage, as s3://BUCKET/FOLDER")
	f.text(cmd, "s3-endpoint", "s3.endpoint", "`URL` of the storage service, such as https://s3.eu-central-1.amazonaws.com")
	f.text(cmd, "s3-region", "s3.region", "region of the bucket (default: ask the service)")
	f.text(cmd, "s3-access-key-id", "s3.accessKeyId", "ID of the access key")
	f.text(cmd, "s3-secret", "s3.secret", "name of the secret that holds the secret access key")
	f.boolean(cmd, "s3-upload-only", "s3.uploadOnly", "the key may only upload: neither read backups back nor delete old ones")
	f.integer(cmd, "keep", "keep", "number of backups to keep (default 7)")
	f.list(cmd, "exclude", "exclude", "leave out keyspace/NAME or volume/GROUP; repeatable")
	f.span(cmd, "timeout", "timeout", "give up a backup after this long (default 6h)")
	f.boolean(cmd, "paused", "paused", "start no scheduled backups, and delete no old ones")
	cmd.MarkFlagsMutuallyExclusive("dir", "s3")
	return f
}

// fillBackupSchedule adds the fields that flags set to a merge patch. One kind of target removes the other.
func fillBackupSchedule(cmd *cobra.Command, f *fields, d document) error {
	if err := f.fill(cmd, d); err != nil {
		return err
	}

	flags := cmd.Flags()
	if flags.Changed("keep") && flags.Lookup("keep").Value.String() == "0" { // the API takes 0 for omitted
		return &usageError{text: "--keep must be at least 1", hint: "old backups are always deleted; keep more with a higher number"}
	}
	if flags.Changed("dir") && d["s3"] == nil {
		d["s3"] = nil
	}
	if !flags.Changed("s3") {
		return nil
	}

	place, isURL := strings.CutPrefix(flags.Lookup("s3").Value.String(), "s3://")
	if !isURL {
		return &usageError{text: "--s3 must begin with s3://", hint: "for example: --s3 s3://backups/production --s3-endpoint https://s3.example.com"}
	}

	bucket, folder, _ := strings.Cut(place, "/")
	d.set("s3.bucket", bucket)
	d.set("s3.prefix", strings.Trim(folder, "/"))
	d["dir"] = nil
	return nil
}

// backupScheduleWriter makes create, update, or set, which is either.
func backupScheduleWriter(a *app, verb, short, example string) *cobra.Command {
	var file string
	var w writeFlags
	var f *fields
	var cmd *cobra.Command
	cmd = a.verb(verb+" NAME", short, example, exactly(1), func(ctx context.Context, c *client.Client, args []string) error {
		changes, from, err := a.readDocument(file, fsm.KindBackupSchedule)
		if err != nil {
			return err
		}
		if err := fillBackupSchedule(cmd, f, changes); err != nil {
			return err
		}
		if err := from.checkBlanks(ctx, c, pathOf(fsm.KindBackupSchedule, args[0]), changes); err != nil {
			return err
		}
		return from.locate(cmd, a.writeBackupSchedule(ctx, c, verb, args[0], changes, w.options()))
	})

	f = backupScheduleFields(cmd)
	cmd.Flags().StringVarP(&file, "file", "f", "", "YAML or JSON file, or - for standard input; flags override its fields")
	if verb == "update" {
		w.add(cmd)
	} else {
		w.addKey(cmd)
	}
	GroupFlags(cmd, backupScheduleFlagGroups)
	return a.live(cmd, backupScheduleNames)
}

func backupScheduleSet(a *app) *cobra.Command {
	cmd := backupScheduleWriter(a, "set", "Create a backup schedule, or change the fields that you specify",
		"paceline backup schedule set nightly --at '0 3 * * *' --dir /mnt/backups --keep 14\n"+
			"paceline backup schedule set offsite --at '30 3 * * *' --s3 s3://backups/production --s3-endpoint https://s3.example.com --s3-access-key-id AKIA123 --s3-secret backup-key\n"+
			"paceline backup schedule set nightly --paused=false")
	cmd.Long = cmd.Short + `.

The leader saves each backup, reads it back, and then deletes this schedule's backups beyond --keep. With --dir,
the file lands on the node that leads at the time, so start every voter with --backup-dir, best on shared storage.
A failed or overdue backup is a problem in "paceline status". Test a new schedule with "paceline backup schedule run".`
	return cmd
}

func (a *app) writeBackupSchedule(ctx context.Context, c *client.Client, verb, name string, changes document, opts []client.Option) error {
	old, err := c.GetBackupSchedule(ctx, name, strong)
	switch {
	case client.CodeOf(err) == fsm.NotFound && verb != "update", err == nil && verb == "create":
		err = createBackupSchedule(ctx, c, name, changes, opts)
	case err == nil && len(changes) == 0:
		err = &usageError{text: "no changes specified", hint: "see: paceline backup schedule " + verb + " --help"}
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
	if err := showOne(a, a.Out, backupScheduleView(a), b); err != nil {
		return err
	}

	keepsFewer := old != nil && !b.S3.UploadOnly && (b.Keep < old.Keep || old.S3.UploadOnly)
	if keepsFewer && len(b.Status.Files) >= b.Keep {
		_, _ = printf(a.Err, "after the next backup, about %d of the %d existing ones are deleted\n", len(b.Status.Files)+1-b.Keep, len(b.Status.Files))
	}
	if old == nil || !old.HasTargetOf(&b.BackupSchedule) {
		if b.Dir != "" {
			_, _ = fmt.Fprintln(a.Err, "each file lands on the node that leads at the time, so every voter needs a --backup-dir")
		}
		_, _ = printf(a.Err, "test it now: paceline backup schedule run %s\n", name)
	}
	return nil
}

func createBackupSchedule(ctx context.Context, c *client.Client, name string, fields document, opts []client.Option) error {
	maps.DeleteFunc(fields, func(_ string, value any) bool { return value == nil })
	raw, err := fields.json()
	if err != nil {
		return err
	}

	_, err = c.Raw(ctx, http.MethodPut, pathOf(fsm.KindBackupSchedule, name), raw, append(opts, client.IfAbsent())...)
	if p, is := errors.AsType[*client.Problem](err); is && strings.Contains(p.Hint, "If-None-Match") {
		p.Hint = "to change it: paceline backup schedule update " + name
	}
	return err
}

// backupScheduleItem returns a schedule as a listing has it.
func backupScheduleItem(ctx context.Context, c *client.Client, name string) (*client.BackupScheduleItem, error) {
	b, err := c.GetBackupSchedule(ctx, name, strong)
	if err != nil {
		return nil, err
	}
	list, err := wholeList(ctx, c.ListBackupSchedules, strong)
	if err != nil {
		return nil, err
	}

	for k := range list.Items {
		if list.Items[k].Name == name {
			return &list.Items[k], nil
		}
	}
	return &client.BackupScheduleItem{BackupSchedule: *b}, nil // it was deleted meanwhile
}

func backupScheduleShow(a *app) *cobra.Command {
	cmd := a.verb("show NAME", "Show a backup schedule with its last result and its backups", "paceline backup schedule show nightly", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			b, err := backupScheduleItem(ctx, c, args[0])
			if err != nil {
				return err
			}
			if !a.human() {
				return showOne(a, a.Out, backupScheduleView(a), b)
			}
			return a.describeBackupSchedule(b)
		})
	return a.live(cmd, backupScheduleNames)
}

func backupScheduleDelete(a *app) *cobra.Command {
	var w writeFlags
	cmd := a.verb("delete NAME", "Delete a backup schedule; its backups stay", "paceline backup schedule delete nightly", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.DeleteBackupSchedule(ctx, args[0], w.options()...); err != nil {
				return err
			}
			return a.said("backup schedule %s deleted; its backups stay where they are", args[0])
		})
	w.add(cmd)
	return a.live(cmd, backupScheduleNames)
}

func backupScheduleRun(a *app) *cobra.Command {
	var detach bool
	cmd := a.verb("run NAME", "Save a schedule's backup now, and wait for the outcome", "paceline backup schedule run nightly", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			requested, err := c.RunBackupSchedule(ctx, args[0])
			if err != nil {
				return err
			}
			if detach {
				return a.said("backup requested; see: paceline backup schedule show %s", args[0])
			}
			return a.awaitScheduledBackup(ctx, c, requested)
		})
	cmd.Long = cmd.Short + `.

It works while the schedule is paused, and exits with code 1 if the backup fails. These backups are counted
separately for --keep, so they never displace scheduled ones.`
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "return immediately instead of waiting for the backup")
	return a.live(cmd, backupScheduleNames)
}

func (a *app) awaitScheduledBackup(ctx context.Context, c *client.Client, requested *fsm.BackupSchedule) error {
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

	read := readerOf(c.GetBackupSchedule, requested.Name)

	const forOtherBackups = 24 * time.Hour
	err := await(ctx, a, requested.TimeoutOrDefault()+forOtherBackups, 0, read, hasEnded, progress)
	switch {
	case err != nil:
		return err
	case last.ID <= requested.Revision:
		return errors.New("the backup was canceled, because the schedule was changed")
	case last.Error != "":
		return fmt.Errorf("the backup failed on node %s: %s", last.Node, last.Error)
	case last.Incomplete:
		return fmt.Errorf("node %s saved %s, but it is incomplete: %s", last.Node, last.Location, last.LeftOut)
	case !a.human():
		return showOne(a, a.Out, view[fsm.BackupAttempt]{name: func(b *fsm.BackupAttempt) string { return b.Location }}, &last)
	}

	if last.LeftOut != "" {
		_, _ = printf(a.Err, "left out: %s\n", last.LeftOut)
	}
	if last.Unverified != "" {
		_, _ = printf(a.Err, "not verified: %s\n", last.Unverified)
	}
	return a.said("node %s saved %s (%s)", last.Node, cleanField(last.Location), format.Bytes(last.Bytes))
}

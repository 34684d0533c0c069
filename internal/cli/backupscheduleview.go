package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func backupScheduleView(a *app) view[client.BackupScheduleItem] {
	type item = client.BackupScheduleItem
	return view[item]{
		name: func(b *item) string { return b.Name },
		columns: []column[item]{
			{title: "NAME", cell: func(b *item) string { return b.Name }},
			{title: "AT", cell: func(b *item) string { return b.At }},
			{title: "TARGET", cell: backupTarget},
			{title: "KEEP", cell: backupsKept},
			{title: "STATE", cell: backupScheduleState},
			{title: "NEWEST BACKUP", cell: func(b *item) string { return a.attemptTime(b.Status.LastSuccess) }},
			{title: "NEXT START", cell: func(b *item) string { return a.backupStart(b, b.NextStartAt) }},
		},
	}
}

func backupTarget(b *client.BackupScheduleItem) string {
	if b.Dir != "" {
		return b.Dir + " on the leader"
	}
	return strings.TrimSuffix("s3://"+b.S3.Bucket+"/"+b.S3.Prefix, "/")
}

func backupsKept(b *client.BackupScheduleItem) string {
	if b.S3.UploadOnly {
		return "all (upload only)"
	}
	return strconv.Itoa(b.Keep)
}

// describeLeftovers names the newest files that failed attempts may have left. One of them may be the newest backup.
func describeLeftovers(suffixes []string) string {
	const most = 3
	if len(suffixes) == 0 {
		return ""
	}

	newest := suffixes[max(0, len(suffixes)-most):]
	return format.Count(len(suffixes), "failed attempt") + " may have left a whole file; the newest would end in " + strings.Join(newest, ", ")
}

func backupScheduleState(b *client.BackupScheduleItem) string {
	switch {
	case b.Status.Running.ID != 0:
		return "running on " + b.Status.Running.Node
	case b.Paused:
		return "paused"
	case b.Status.Last.Incomplete:
		return "incomplete"
	case b.Status.Failures > 0:
		return "failing"
	}
	return "active"
}

func (a *app) attemptTime(attempt fsm.BackupAttempt) string {
	if attempt.ID == 0 {
		return "-"
	}
	return a.age(attempt.StartedAt) + " ago, by " + attempt.Node
}

func (a *app) backupStart(b *client.BackupScheduleItem, at time.Time) string {
	return a.nextStart(&client.CronItem{Cron: fsm.Cron{TimeZone: b.TimeZone}, NextStartAt: at})
}

func (a *app) describeBackupSchedule(b *client.BackupScheduleItem) error {
	status := &b.Status
	lines := [][2]string{
		{"schedule", b.Name},
		{"at", b.At + " (" + cmp.Or(b.TimeZone, "UTC") + ")"},
		{"target", backupTarget(b)},
		{"endpoint", b.S3.Endpoint},
		{"keep", backupsKept(b)},
		{"exclude", strings.Join(b.Exclude, ", ")},
		{"timeout", b.TimeoutOrDefault().String()},
		{"state", backupScheduleState(b)},
		{"next start", a.backupStart(b, b.NextStartAt)},
		{"newest", a.attemptTime(status.LastSuccess)},
		{"location", status.LastSuccess.Location},
		{"sha256", status.LastSuccess.SHA256},
		{"unverified", status.LastSuccess.Unverified},
		{"left out", status.LastSuccess.LeftOut},
		{"leftovers", describeLeftovers(status.Leftovers)},
		{"retention", status.RetentionError},
	}
	if status.Last.Error != "" {
		lines = append(lines, [2]string{"failed", a.attemptTime(status.Last) + ": " + status.Last.Error})
	}
	if status.Last.Incomplete && status.Last.ID != status.LastSuccess.ID {
		lines = append(lines, [2]string{"incomplete", a.attemptTime(status.Last) + ": it lacks " + status.Last.LeftOut})
	}
	if !b.NextRetryAt.IsZero() {
		lines = append(lines, [2]string{"next retry", "in " + format.Age(max(0, b.NextRetryAt.Sub(a.Now())))})
	}

	var text strings.Builder
	for _, line := range lines {
		if line[1] != "" {
			_, _ = printf(&text, "%-12s%s\n", line[0], line[1])
		}
	}
	if _, err := fmt.Fprint(a.Out, text.String()); err != nil || len(status.Files) == 0 {
		return err
	}

	newestFirst := slices.Clone(status.Files)
	slices.Reverse(newestFirst)
	_, _ = fmt.Fprintln(a.Out)
	return showTable(a, a.Out, scheduledFileView, newestFirst)
}

var scheduledFileView = view[fsm.BackupFile]{
	name: func(f *fsm.BackupFile) string { return f.Name },
	columns: []column[fsm.BackupFile]{
		{title: "FILE", cell: func(f *fsm.BackupFile) string { return f.Name }},
		{title: "NODE", cell: func(f *fsm.BackupFile) string { return f.Node }},
		{title: "SIZE", cell: func(f *fsm.BackupFile) string { return format.Bytes(f.Bytes) }},
		{title: "MANUAL", cell: func(f *fsm.BackupFile) string { return strconv.FormatBool(f.Manual) }},
		{title: "COMPLETE", cell: func(f *fsm.BackupFile) string { return strconv.FormatBool(!f.Incomplete) }},
		{title: "VERIFIED", cell: func(f *fsm.BackupFile) string { return strconv.FormatBool(!f.Unverified) }},
		{title: "RECOVERY KEY", wide: true, cell: func(f *fsm.BackupFile) string { return f.RecoveryKey }},
	},
}

package backupcmd

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func backupScheduleView(out *output.Printer) output.View[client.BackupScheduleItem] {
	type item = client.BackupScheduleItem
	return output.NewView([]output.Column[item]{
		{Title: "NAME", Cell: func(b *item) string { return b.Name }},
		{Title: "AT", Cell: func(b *item) string { return b.At }},
		{Title: "TARGET", Cell: backupTarget},
		{Title: "KEEP", Cell: backupsKept},
		{Title: "STATE", Cell: backupScheduleState},
		{Title: "NEWEST BACKUP", Cell: func(b *item) string { return attemptTime(out, b.Status.LastSuccess) }},
		{Title: "NEXT START", Cell: func(b *item) string { return out.NextStart(b.NextStartAt, b.TimeZone) }},
	})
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

// describeLeftovers tells the user how to find the files of the last few failed attempts, by the suffixes of their names (oldest
// first). An attempt can fail after it has saved a whole backup, for example if the leader stops before it records the success.
func describeLeftovers(suffixes []string) string {
	const mostListed = 3
	if len(suffixes) == 0 {
		return ""
	}

	listed := suffixes[max(0, len(suffixes)-mostListed):]
	return format.Count(len(suffixes), "failed attempt") + " may have left a whole file; the newest would end in " + strings.Join(listed, ", ")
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

func attemptTime(out *output.Printer, attempt fsm.BackupAttempt) string {
	if attempt.ID == 0 {
		return "-"
	}
	return out.Age(attempt.StartedAt) + " ago, by " + attempt.Node
}

func describeBackupSchedule(out *output.Printer, b *client.BackupScheduleItem) error {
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
		{"next start", out.NextStart(b.NextStartAt, b.TimeZone)},
		{"newest", attemptTime(out, status.LastSuccess)},
		{"location", status.LastSuccess.Location},
		{"sha256", status.LastSuccess.SHA256},
		{"unverified", status.LastSuccess.Unverified},
		{"left out", status.LastSuccess.LeftOut},
		{"leftovers", describeLeftovers(status.Leftovers)},
		{"retention", status.RetentionError},
	}
	if status.Last.Error != "" {
		lines = append(lines, [2]string{"failed", attemptTime(out, status.Last) + ": " + status.Last.Error})
	}
	if status.Last.Incomplete && status.Last.ID != status.LastSuccess.ID {
		lines = append(lines, [2]string{"incomplete", attemptTime(out, status.Last) + ": it lacks " + status.Last.LeftOut})
	}
	if !b.NextRetryAt.IsZero() {
		lines = append(lines, [2]string{"next retry", "in " + format.Age(max(0, b.NextRetryAt.Sub(out.Now())))})
	}

	if _, err := fmt.Fprint(out.Stdout, output.Labeled(12, lines)); err != nil || len(status.Files) == 0 {
		return err
	}

	newestFirst := slices.Clone(status.Files)
	slices.Reverse(newestFirst)
	return output.AppendTable(out, out.Stdout, scheduledFileView, newestFirst)
}

var scheduledFileView = output.NewView([]output.Column[fsm.BackupFile]{
	{Title: "FILE", Cell: func(f *fsm.BackupFile) string { return f.Name }},
	{Title: "NODE", Cell: func(f *fsm.BackupFile) string { return f.Node }},
	{Title: "SIZE", Cell: func(f *fsm.BackupFile) string { return format.Bytes(f.Bytes) }},
	{Title: "MANUAL", Cell: func(f *fsm.BackupFile) string { return strconv.FormatBool(f.Manual) }},
	{Title: "COMPLETE", Cell: func(f *fsm.BackupFile) string { return strconv.FormatBool(!f.Incomplete) }},
	{Title: "VERIFIED", Cell: func(f *fsm.BackupFile) string { return strconv.FormatBool(!f.Unverified) }},
	{Title: "RECOVERY KEY", Wide: true, Cell: func(f *fsm.BackupFile) string { return f.RecoveryKey }},
})

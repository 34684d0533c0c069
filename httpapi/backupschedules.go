package httpapi

import (
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/backup/backupschedule"
	"github.com/pacelinehq/paceline/internal/cron/calendar"
)

const nounBackupSchedule = "backup schedule"

var backupScheduleAPI = kindAPI{
	name: fsm.KindBackupSchedule, routes: backupScheduleRoutes, plainNoun: fsm.KindBackupSchedule,
	add: func(b *batch, c *call, d client.Description) error {
		return appendPut(&b.command.BackupSchedules, backupScheduleResource, c, b, d)
	},
}

// backupScheduleRoutes are for admins only, also to read: a failed dump's message may hold data.
func backupScheduleRoutes() []*route {
	const tag, all = "backups", "/v1/backup-schedules"
	const one = all + "/{schedule}"
	return []*route{
		{id: "list-backup-schedules", method: http.MethodGet, path: all, tag: tag, summary: "List the backup schedules with their next starts",
			access: Admin, read: true, paged: true, answer: client.List[client.BackupScheduleItem]{}, handle: listBackupSchedules},
		{id: "get-backup-schedule", method: http.MethodGet, path: one, tag: tag, summary: "Read a backup schedule with its backups",
			access: Admin, read: true, answer: fsm.BackupSchedule{}, etag: etagOfRow, handle: getBackupSchedule},
		{id: "put-backup-schedule", method: http.MethodPut, path: one, tag: tag, summary: "Create or replace a backup schedule",
			access: Admin, write: true, conditional: true, body: fsm.BackupSchedule{}, answer: fsm.BackupSchedule{}, etag: etagOfRow, handle: backupScheduleResource.put},
		{id: "patch-backup-schedule", method: http.MethodPatch, path: one, tag: tag, summary: "Update fields of a backup schedule (JSON merge patch)",
			access: Admin, write: true, conditional: true, body: fsm.BackupSchedule{}, media: mergePatch, answer: fsm.BackupSchedule{}, etag: etagOfRow, handle: backupScheduleResource.patch},
		{id: "delete-backup-schedule", method: http.MethodDelete, path: one, tag: tag, summary: "Delete a backup schedule; its backups stay",
			access: Admin, write: true, conditional: true, status: http.StatusNoContent, handle: deleteBackupSchedule},
		{id: "run-backup-schedule", method: http.MethodPost, path: one + "/run", tag: tag, summary: "Have a schedule save a backup now; its status shows the outcome",
			access: Admin, write: true, answer: fsm.BackupSchedule{}, target: backupScheduleTarget, etag: etagOfRow, handle: runBackupSchedule},
	}
}

func backupSchedules(s *fsm.State) *fsm.Table[fsm.BackupSchedule] { return &s.BackupSchedules }

func listBackupSchedules(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}

	withTimes := func(b *fsm.BackupSchedule) *client.BackupScheduleItem {
		return &client.BackupScheduleItem{BackupSchedule: *b, NextStartAt: backupschedule.NextStart(b), NextRetryAt: backupschedule.NextRetry(b)}
	}
	return list(c, p, each(s.BackupSchedules.From(p.from()), withTimes), nil, nil)
}

func getBackupSchedule(c *call) error {
	return show(c, func(s *fsm.State) (*fsm.BackupSchedule, error) { return s.BackupSchedules.Lookup(c.param("schedule")) })
}

// backupScheduleResource is how backup schedules are written. It is never changed.
var backupScheduleResource = resource[fsm.BackupSchedule]{
	noun: nounBackupSchedule, command: fsm.PutBackupSchedule{}.Name(), table: backupSchedules,
	key:  func(c *call) string { return c.param("schedule") },
	read: readBackupSchedule,
}

func readBackupSchedule(c *call, body decoder) (func(*uint64) fsm.Command, error) {
	var b fsm.BackupSchedule
	var sent string
	name := c.param("schedule")
	err := body(&b, func() {
		sent, b.Name = b.Name, name
		b.Status, b.CreatedAt, b.Revision = fsm.BackupStatus{}, time.Time{}, 0
		b.At = calendar.Expand(b.At)
	})
	if err := sameName(nounBackupSchedule, "name", name, sent, err); err != nil {
		return nil, err
	}

	// Apply checks this too, but a key in place of a secret's name must not reach the log.
	if err := b.Validate(); err != nil {
		return nil, err
	}

	// A stored expression passes, so that a schedule which this node cannot parse can be paused.
	stored, exists := c.s.cfg.Cluster.State().BackupSchedules.Get(name)
	if !exists || stored.At != b.At || stored.TimeZone != b.TimeZone {
		if err := c.checkCalendar(nounBackupSchedule, name, b.At, b.TimeZone); err != nil {
			return nil, err
		}
	}
	return func(revision *uint64) fsm.Command { return fsm.PutBackupSchedule{Schedule: b, IfRevision: revision} }, nil
}

func deleteBackupSchedule(c *call) error {
	revision, err := c.condition(nil)
	if err != nil {
		return err
	}
	return c.remove(fsm.DeleteBackupSchedule{Schedule: c.param("schedule"), IfRevision: revision})
}

func runBackupSchedule(c *call) error {
	return save(c, fsm.RequestBackup{Schedule: c.param("schedule")}, backupSchedules, c.param("schedule"))
}

package backupapi

import (
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/backup/backupschedule"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/cronapi"
	"github.com/pacelinehq/paceline/scaling/cron/calendar"
)

const nounBackupSchedule = "backup schedule"

// Kind returns the API of backup schedules.
func (h *Handlers) Kind() api.Kind {
	return api.Kind{
		Name: fsm.KindBackupSchedule, Routes: h.backupScheduleRoutes,
		Add: func(b *api.Batch, c *api.Call, d client.Description) error {
			return api.AppendPut(&b.Command.BackupSchedules, backupScheduleResource, c, b, d)
		},
	}
}

var backupScheduleTarget = &api.Target{Table: fsm.TableBackupSchedules, Key: api.InPath("schedule")}

// backupScheduleRoutes are for admins only, also to read: a failed dump's message may hold data.
func (h *Handlers) backupScheduleRoutes() []*api.Route {
	const tag, all = "backups", "/v1/backup-schedules"
	const one = all + "/{schedule}"
	return []*api.Route{
		{ID: "list-backup-schedules", Method: http.MethodGet, Path: all, Tag: tag, Summary: "List the backup schedules with their next starts",
			Access: api.Admin, Read: true, Paged: true, Answer: client.List[client.BackupScheduleItem]{}, Handle: listBackupSchedules},
		{ID: "get-backup-schedule", Method: http.MethodGet, Path: one, Tag: tag, Summary: "Read a backup schedule with its backups",
			Access: api.Admin, Read: true, Answer: fsm.BackupSchedule{}, ETag: api.ETagOfRow, Handle: getBackupSchedule},
		{ID: "put-backup-schedule", Method: http.MethodPut, Path: one, Tag: tag, Summary: "Create or replace a backup schedule",
			Access: api.Admin, Write: true, Conditional: true, Body: fsm.BackupSchedule{}, Answer: fsm.BackupSchedule{}, ETag: api.ETagOfRow, Handle: backupScheduleResource.Put,
			Query: []api.Param{api.ConfirmParam(fsm.KindBackupSchedule)}},
		{ID: "patch-backup-schedule", Method: http.MethodPatch, Path: one, Tag: tag, Summary: "Update fields of a backup schedule (JSON merge patch)",
			Access: api.Admin, Write: true, Conditional: true, Body: fsm.BackupSchedule{}, Media: api.MergePatch, Answer: fsm.BackupSchedule{}, ETag: api.ETagOfRow, Handle: backupScheduleResource.Patch},
		{ID: "delete-backup-schedule", Method: http.MethodDelete, Path: one, Tag: tag, Summary: "Delete a backup schedule; its backups stay",
			Access: api.Admin, Write: true, Conditional: true, Status: http.StatusNoContent, Handle: deleteBackupSchedule},
		{ID: "run-backup-schedule", Method: http.MethodPost, Path: one + "/run", Tag: tag, Summary: "Have a schedule save a backup now; its status shows the outcome",
			Access: api.Admin, Write: true, Answer: fsm.BackupSchedule{}, Target: backupScheduleTarget, ETag: api.ETagOfRow, Handle: runBackupSchedule},
	}
}

func backupSchedules(s *fsm.State) *fsm.Table[fsm.BackupSchedule] { return &s.BackupSchedules }

func listBackupSchedules(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}

	withTimes := func(b *fsm.BackupSchedule) *client.BackupScheduleItem {
		return &client.BackupScheduleItem{BackupSchedule: *b, NextStartAt: backupschedule.NextStart(b), NextRetryAt: backupschedule.NextRetry(b)}
	}
	return api.ListPage(c, p, api.MapRows(s.BackupSchedules.From(p.FirstKey()), withTimes), nil, nil)
}

func getBackupSchedule(c *api.Call) error {
	return api.Show(c, func(c *api.Call, s *fsm.State) (*fsm.BackupSchedule, error) {
		return s.BackupSchedules.Lookup(c.Param("schedule"))
	})
}

// backupScheduleResource is how backup schedules are written. It is never changed.
var backupScheduleResource = api.Resource[fsm.BackupSchedule]{
	Noun: nounBackupSchedule, Kind: fsm.KindBackupSchedule, Command: fsm.PutBackupSchedule{}.Name(), Table: backupSchedules,
	Key:  func(c *api.Call) string { return c.Param("schedule") },
	Read: readBackupSchedule,
}

func readBackupSchedule(c *api.Call, body api.Decoder) (func(*uint64) fsm.Command, error) {
	var b fsm.BackupSchedule
	var sent string
	name := c.Param("schedule")
	err := body(&b, func() {
		sent, b.Name = b.Name, name
		b.Status, b.CreatedAt, b.Revision = fsm.BackupStatus{}, time.Time{}, 0
		b.At = calendar.Expand(b.At)
	})
	if err := api.SameName(nounBackupSchedule, "name", name, sent, err); err != nil {
		return nil, err
	}

	// Apply checks this too, but a key in place of a secret's name must not reach the log.
	if err := b.Validate(); err != nil {
		return nil, err
	}

	// A stored expression passes, so that a schedule which this node cannot parse can be paused.
	stored, exists := c.Cluster().State().BackupSchedules.Get(name)
	if !exists || stored.At != b.At || stored.TimeZone != b.TimeZone {
		if err := cronapi.CheckCalendar(c, nounBackupSchedule, name, b.At, b.TimeZone); err != nil {
			return nil, err
		}
	}
	return func(revision *uint64) fsm.Command { return fsm.PutBackupSchedule{Schedule: b, IfRevision: revision} }, nil
}

func deleteBackupSchedule(c *api.Call) error {
	revision, err := c.Condition()
	if err != nil {
		return err
	}
	return c.Remove(fsm.DeleteBackupSchedule{Schedule: c.Param("schedule"), IfRevision: revision})
}

func runBackupSchedule(c *api.Call) error {
	return api.Save(c, fsm.RequestBackup{Schedule: c.Param("schedule")}, backupSchedules, c.Param("schedule"))
}

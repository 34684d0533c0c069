package client

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// BackupScheduleItem is a backup schedule in a listing.
type BackupScheduleItem struct {
	fsm.BackupSchedule
	// NextStartAt is when its next backup is scheduled; omitted while it is paused.
	NextStartAt time.Time `json:"nextStartAt,omitzero"`
	// NextRetryAt is when a failed or incomplete backup is tried again.
	NextRetryAt time.Time `json:"nextRetryAt,omitzero"`
}

// PutBackupSchedule creates or replaces a backup schedule.
func (c *Client) PutBackupSchedule(ctx context.Context, b fsm.BackupSchedule, opts ...Option) (*fsm.BackupSchedule, error) {
	return c.exchange[fsm.BackupSchedule](ctx, http.MethodPut, path("backup-schedules", b.Name), b, opts)
}

// PatchBackupSchedule changes some fields of a backup schedule by a JSON merge patch.
func (c *Client) PatchBackupSchedule(ctx context.Context, name string, fields any, opts ...Option) (*fsm.BackupSchedule, error) {
	return c.patch[fsm.BackupSchedule](ctx, path("backup-schedules", name), fields, opts)
}

// GetBackupSchedule reads a backup schedule with its status.
func (c *Client) GetBackupSchedule(ctx context.Context, name string, opts ...Option) (*fsm.BackupSchedule, error) {
	return c.get[fsm.BackupSchedule](ctx, path("backup-schedules", name), opts)
}

// ListBackupSchedules lists the backup schedules with their next starts.
func (c *Client) ListBackupSchedules(ctx context.Context, opts ...Option) (*List[BackupScheduleItem], error) {
	return c.get[List[BackupScheduleItem]](ctx, path("backup-schedules"), opts)
}

// DeleteBackupSchedule removes a backup schedule. Its backups stay.
func (c *Client) DeleteBackupSchedule(ctx context.Context, name string, opts ...Option) error {
	return c.act(ctx, http.MethodDelete, path("backup-schedules", name), nil, opts)
}

// RunBackupSchedule has a schedule save a backup now. It does not wait: the backup has ended when the
// schedule's Status.Last has an ID above the revision that is returned.
func (c *Client) RunBackupSchedule(ctx context.Context, name string, opts ...Option) (*fsm.BackupSchedule, error) {
	return c.exchange[fsm.BackupSchedule](ctx, http.MethodPost, path("backup-schedules", name, "run"), nil, opts)
}

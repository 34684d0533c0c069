package httpapitest

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// AccessLogs is an [httpapi.AccessLogs] with the same records for every group, newest first. Of a query, it applies only
// the times and the limit.
type AccessLogs client.AccessLog

// AccessLog implements [httpapi.AccessLogs].
func (a *AccessLogs) AccessLog(_ context.Context, _ *fsm.Group, q client.AccessLogQuery) (*client.AccessLog, error) {
	items := slices.DeleteFunc(append([]client.AccessRecord{}, a.Items...), func(r client.AccessRecord) bool {
		return r.Time.Before(q.Since) || (!q.Until.IsZero() && !r.Time.Before(q.Until))
	})
	return &client.AccessLog{Items: items[:min(len(items), q.Limit)], Missing: a.Missing}, nil
}

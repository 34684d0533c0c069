package remote

import (
	"cmp"
	"context"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/accesslog"
)

// AccessLogs reads the access logs of all nodes.
type AccessLogs struct{ cluster Cluster }

// NewAccessLogs returns the client.
func NewAccessLogs(c Cluster) *AccessLogs { return &AccessLogs{c} }

type accessLogRequest struct {
	Key   accesslog.Key         `json:"key"`
	Query client.AccessLogQuery `json:"query"`
}

// Serve responds from this node's logs; own is nil if it has none.
func (a *AccessLogs) Serve(own *accesslog.Store) {
	callAccessLog.Serve(a.cluster, func(ctx context.Context, q accessLogRequest) ([]client.AccessRecord, error) {
		if own == nil {
			return []client.AccessRecord{}, nil
		}
		return own.List(ctx, q.Key, q.Query)
	})
}

// AccessLog implements [httpapi.AccessLogs]. It merges the records of all nodes, newest first.
func (a *AccessLogs) AccessLog(ctx context.Context, g *fsm.Group, q client.AccessLogQuery) (*client.AccessLog, error) {
	responses := callAccessLog.Gather(ctx, a.cluster, accessLogRequest{accesslog.KeyOf(g.Name, g.CreatedAt), q})

	all := []client.AccessRecord{}
	for _, records := range responses {
		all = append(all, records...)
	}
	slices.SortFunc(all, func(x, y client.AccessRecord) int { return cmp.Or(y.Time.Compare(x.Time), cmp.Compare(x.Node, y.Node)) })
	return &client.AccessLog{Items: all[:min(len(all), q.Limit)], Missing: appendMissing(nil, a.cluster.State(), responses)}, nil
}

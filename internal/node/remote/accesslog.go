package remote

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/node/accesslog"
)

// accessLogTimeout is enough for a node to search a whole log.
const accessLogTimeout = 5 * time.Second

// AccessLogs reads the access logs of all nodes.
type AccessLogs struct{ cluster Cluster }

// NewAccessLogs returns the client.
func NewAccessLogs(c Cluster) *AccessLogs { return &AccessLogs{c} }

type accessLogQuestion struct {
	Key   accesslog.Key         `json:"key"`
	Query client.AccessLogQuery `json:"query"`
}

// Serve responds from this node's logs; own is nil if it has none.
func (a *AccessLogs) Serve(own *accesslog.Store) {
	handleJSON(a.cluster, callAccessLog, func(ctx context.Context, q accessLogQuestion) (any, error) {
		if own == nil {
			return []client.AccessRecord{}, nil
		}
		return own.List(ctx, q.Key, q.Query)
	})
}

// AccessLog implements [httpapi.AccessLogs].
func (a *AccessLogs) AccessLog(ctx context.Context, g *fsm.Group, q client.AccessLogQuery) (*client.AccessLog, error) {
	raw, err := json.Marshal(accessLogQuestion{accesslog.KeyOf(g.Name, g.CreatedAt), q})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, accessLogTimeout)
	defer cancel()
	answers := gather[[]client.AccessRecord](ctx, a.cluster, callAccessLog, raw)

	all := []client.AccessRecord{}
	for _, records := range answers {
		all = append(all, records...)
	}
	slices.SortFunc(all, func(x, y client.AccessRecord) int { return cmp.Or(y.Time.Compare(x.Time), cmp.Compare(x.Node, y.Node)) })
	return &client.AccessLog{Items: all[:min(len(all), q.Limit)], Missing: appendMissing(nil, a.cluster.State(), answers)}, nil
}

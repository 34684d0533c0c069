package httpapitest

import (
	"context"
	"sync"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// Audit is an [httpapi.AuditTrail] that keeps what it is told.
type Audit struct {
	mu    sync.Mutex
	noted []fsm.AuditRecord
}

// List implements [httpapi.AuditTrail]. It filters only by Until and Limit.
func (a *Audit) List(_ context.Context, q client.AuditQuery) (*client.AuditList, error) {
	a.mu.Lock()
	defer a.mu.Unlock()

	list := &client.AuditList{Items: []fsm.AuditRecord{}}
	for _, r := range a.noted {
		hasRoom := q.Limit == 0 || len(list.Items) < q.Limit
		if hasRoom && (q.Until.IsZero() || r.Time.Before(q.Until)) {
			list.Items = append(list.Items, r)
		}
	}
	return list, nil
}

// Verify implements [httpapi.AuditTrail].
func (a *Audit) Verify(context.Context) (*client.AuditReport, error) {
	return &client.AuditReport{From: 1, To: 1, Nodes: []client.AuditNode{{Node: "n1", Begin: 1}}}, nil
}

// Note implements [httpapi.AuditTrail].
func (a *Audit) Note(r fsm.AuditRecord) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.noted = append(a.noted, r)
}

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

// List implements [httpapi.AuditTrail]. It returns all records.
func (a *Audit) List(context.Context, client.AuditQuery) (*client.AuditList, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return &client.AuditList{Items: append([]fsm.AuditRecord{}, a.noted...)}, nil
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

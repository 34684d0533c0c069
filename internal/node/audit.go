package node

import (
	"cmp"
	"context"
	"path/filepath"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/audit"
)

const callAudit = "audit"

// newTrail opens the audit trail in the data directory.
func (n *Node) newTrail() (err error) {
	dir := cmp.Or(n.env.AuditDir, filepath.Join(n.cfg.DataDir, "audit"))
	if n.env.Storage != nil && n.env.AuditDir == "" {
		return nil
	}
	n.trail, err = audit.Open(audit.Config{Dir: dir, Node: n.cfg.Name, Peers: n, Now: func() time.Time { return n.cluster.Now() }, Log: n.log})
	return err
}

// Audit returns the node's audit trail, nil for none.
func (n *Node) Audit() *audit.Trail { return n.trail }

// AskTrail implements [audit.Peers].
func (n *Node) AskTrail(ctx context.Context, node string, req []byte) ([]byte, error) {
	return n.cluster.Call(ctx, node, callAudit, req)
}

// AskTrails implements [audit.Peers].
func (n *Node) AskTrails(ctx context.Context, req []byte) (answers map[string][]byte, missing []string) {
	answers = map[string][]byte{}
	_ = n.askAll(ctx, callAudit, req, func(node string, answer []byte) error {
		answers[node] = answer
		return nil
	})
	return answers, appendMissing(nil, n.cluster.State(), answers)
}

// noteRefusal tells the audit trail of a client of Redis that was turned away.
func (n *Node) noteRefusal(address string, err error) {
	if n.trail != nil {
		n.trail.Note(fsm.AuditRecord{Client: fsm.Client{Address: address, Route: "redis-auth"}, Refused: fsm.KindOf(err)})
	}
}

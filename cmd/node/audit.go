package node

import (
	"cmp"
	"path/filepath"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/audit"
)

// newTrail opens the audit trail in the data directory.
func (n *Node) newTrail() (err error) {
	dir := cmp.Or(n.env.AuditDir, filepath.Join(n.cfg.DataDir, "audit"))
	if n.env.Storage != nil && n.env.AuditDir == "" {
		return nil
	}
	n.trail, err = audit.Open(audit.Config{Dir: dir, Node: n.cfg.Name, Peers: &n.remote.audit, Now: func() time.Time { return n.cluster.Now() }, Log: n.log})
	return err
}

// Audit returns the node's audit trail, nil for none.
func (n *Node) Audit() *audit.Trail { return n.trail }

// noteRefusal tells the audit trail of a client of Redis that was turned away.
func (n *Node) noteRefusal(address string, err error) {
	if n.trail != nil {
		n.trail.Note(fsm.AuditRecord{Client: fsm.Client{Address: address, Route: "redis-auth"}, Refused: fsm.KindOf(err)})
	}
}

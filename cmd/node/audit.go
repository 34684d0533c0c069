package node

import (
	"cmp"
	"path/filepath"
	"time"

	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/monitoring/audit"
)

// newTrail opens the audit trail in the data directory.
func (n *Node) newTrail() (err error) {
	if !n.env.isOnMachine() && n.env.AuditDir == "" {
		return nil
	}

	dir := cmp.Or(n.env.AuditDir, filepath.Join(n.cfg.DataDir, "audit"))
	n.trail, err = audit.Open(audit.Config{Dir: dir, Node: n.cfg.Name, Peers: &n.remote.audit, Now: func() time.Time { return n.cluster.Now() }, Log: n.log})
	if err != nil {
		return err
	}

	n.components.add(component{
		name: "audit trail", on: hooks{observe: n.loops.start(n.trail.Run)},
		api: func(c *httpapi.Config) { c.Audit = n.trail },
	})
	return nil
}

// Audit returns the node's audit trail, nil for none.
func (n *Node) Audit() *audit.Trail { return n.trail }

package node

import (
	"path/filepath"

	"github.com/pacelinehq/paceline/routing/accesslog"
)

// newAccessLog returns the store of the services' access logs, or nil for a node without a data directory.
func (n *Node) newAccessLog() *accesslog.Store {
	if n.env.Storage != nil {
		return nil
	}

	isDeleted := func(key accesslog.Key) bool {
		isConfirmed := n.cluster.Confirmed() // before the state is taken, which may get newer in between
		g, exists := n.cluster.State().Groups.Get(key.Group)
		return isConfirmed && (!exists || accesslog.KeyOf(g.Name, g.CreatedAt) != key)
	}
	return accesslog.New(accesslog.Config{
		Dir: filepath.Join(n.cfg.DataDir, "access"), Node: n.cfg.Name, Now: n.cluster.Now, FreeBytes: n.freeBytes, IsDeleted: isDeleted, Log: n.log,
	})
}

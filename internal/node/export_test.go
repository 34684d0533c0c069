package node

import (
	"github.com/pacelinehq/paceline/internal/node/config"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// DoorsWith lists the open doors that a node would have with another configuration and driver.
func (n *Node) DoorsWith(c config.Config, d driver.Driver) []string {
	return (&Node{cfg: c, cluster: n.cluster, drivers: []driver.Driver{d}}).insecure()
}

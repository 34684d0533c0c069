package node

import (
	"testing"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// InstanceUser returns the user that the instances of a node have.
func InstanceUser(c Config) (uid, gid int, err error) {
	return (&Node{cfg: c, log: c.Logger}).instanceUser()
}

// ClusterKeys are the keys that a node would start with.
func ClusterKeys(c Config) (*cluster.Keys, error) {
	if err := c.normalise(); err != nil {
		return nil, err
	}
	return c.clusterKeys()
}

// AddressOf is the address that a node gives to a listener.
func AddressOf(t *testing.T, c Config, flag string) string {
	if err := c.normalise(); err != nil {
		t.Fatal(err)
	}
	for _, l := range c.listeners() {
		if l.flag == flag {
			return *l.addr
		}
	}
	return ""
}

// DoorsWith lists the open doors that a node would have with another configuration and driver.
func (n *Node) DoorsWith(c Config, d driver.Driver) []string {
	return (&Node{cfg: c, cluster: n.cluster, drivers: []driver.Driver{d}}).insecure()
}

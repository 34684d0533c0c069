package cluster

import "time"

// AppendTime returns how long the current append to this node's log has been running; 0 if none is.
// It does not wait for the disk.
func (c *Cluster) AppendTime() time.Duration {
	if !c.consensus.status().started {
		return 0
	}
	return c.consensus.files.logs.watch.running()
}

// HeardUDPWithin reports whether a gossip probe of another node, or the response to one, has lately arrived by UDP.
func (c *Cluster) HeardUDPWithin(d time.Duration) bool { return c.presence.gossip.heardUDPWithin(d) }

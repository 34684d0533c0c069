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

package cluster

import (
	"context"
	"net"

	"github.com/pacelinehq/paceline/fsm"
)

// HandleVolumeStreams has serve take the streams on which other nodes save or restore the files of this node's
// volumes; each call owns its stream. Call it before [Cluster.Start].
func (c *Cluster) HandleVolumeStreams(serve func(net.Conn)) {
	c.peers.handleAtLevel(kindVolume, serve)
}

// DialVolumeStream opens such a stream to another node.
func (c *Cluster) DialVolumeStream(ctx context.Context, node string) (net.Conn, error) {
	s, err := c.peers.port.Dial(ctx, node, kindVolume)
	if err != nil {
		return nil, fsm.Errorf(fsm.Unavailable, "node", node, "cannot be reached: %v", err).WithHint("see: paceline status")
	}
	return s, nil
}

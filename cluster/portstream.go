package cluster

import (
	"context"
	"net"

	"github.com/pacelinehq/paceline/fsm"
)

// HandlePortStreams registers the handler of the streams on which other nodes connect to undeclared ports of this node's
// containers. Each call of serve owns its stream. Call it before [Cluster.Start].
func (c *Cluster) HandlePortStreams(serve func(net.Conn)) {
	c.peers.handleAtLevel(kindPort, serve)
}

// DialPortStream opens such a stream to another node.
func (c *Cluster) DialPortStream(ctx context.Context, node string) (net.Conn, error) {
	s, err := c.peers.port.Dial(ctx, node, kindPort)
	if err != nil {
		return nil, fsm.Errorf(fsm.Unavailable, "node", node, "cannot be reached: %v", err)
	}
	return s, nil
}

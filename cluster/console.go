package cluster

import (
	"context"
	"net"

	"github.com/pacelinehq/paceline/fsm"
)

// HandleConsoles has serve take the console streams of other nodes; each call owns its stream. Call it before [Cluster.Start].
func (c *Cluster) HandleConsoles(serve func(net.Conn)) {
	c.peers.handleAtLevel(kindConsole, serve)
}

// DialConsole opens a console stream to another node.
func (c *Cluster) DialConsole(ctx context.Context, node string) (net.Conn, error) {
	s, err := c.peers.port.Dial(ctx, node, kindConsole)
	if err != nil {
		return nil, fsm.Errorf(fsm.Unavailable, "node", node, "cannot be reached: %v", err).WithHint("see: paceline status")
	}
	return s, nil
}

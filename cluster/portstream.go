package cluster

import (
	"context"
	"net"

	"github.com/pacelinehq/paceline/cluster/peer"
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

// HandleSessions registers the handler of the streams on which other nodes connect to this node's instances with turns.
// Each call of serve owns its stream. Call it before [Cluster.Start].
func (c *Cluster) HandleSessions(serve func(net.Conn)) {
	c.peers.handleAtLevel(peer.Session, serve)
}

// DialSession opens such a stream to another node, around a broken link if necessary. Once the cluster has stopped, the
// error is [net.ErrClosed].
func (c *Cluster) DialSession(ctx context.Context, node string) (net.Conn, error) {
	select {
	case <-c.peers.port.Closed():
		return nil, net.ErrClosed
	default:
	}

	s, err := c.peers.port.DialSession(ctx, node)
	if err != nil {
		return nil, fsm.Errorf(fsm.Unavailable, "node", node, "cannot be reached: %v", err)
	}
	return s, nil
}

// SuspectLink has the link to a node probed, because such a stream has got no response.
func (c *Cluster) SuspectLink(node string) { c.peers.port.Suspect(node) }

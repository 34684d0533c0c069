package peer

import "context"

// Reach says whether this node can call another one.
type Reach uint8

// The results of [Port.CheckReach]. The numbers go over the wire.
const (
	// ReachUnknown says that the check proves nothing: either node may be busy, or this one may lack the means.
	ReachUnknown Reach = iota
	// Reached says that the node has responded to a call.
	Reached
	// Unreached says that the node has not responded, and that its machine has not accepted a new connection either.
	Unreached
)

// CheckReach finds out whether the lane [Core] leads to a node, on the stream that it has or on a new one. A busy or
// paused node is never [Unreached], because its kernel accepts connections. The check ends before a reply that waits
// for it is overdue, and gives a lost first packet time to be sent again.
func (p *Port) CheckReach(ctx context.Context, node string) Reach {
	addr, isKnown := p.cfg.Members.Addr(node)
	if !isKnown {
		return ReachUnknown
	}

	brief, cancel := context.WithTimeout(ctx, p.cfg.Silence/4)
	defer cancel()
	if _, err := p.Call(brief, node, Core, methodEcho, nil); err == nil {
		return Reached
	}

	if p.knock(ctx, addr, smallKnock, p.cfg.Silence*5/8) == knockNotConnected && ctx.Err() == nil {
		return Unreached
	}
	return ReachUnknown
}

// BlockedNodes returns the nodes of [Port.BrokenLinks] that the lane [Bulk] reaches neither on an older stream nor through
// a relay. It sends nothing.
func (p *Port) BlockedNodes() (names []string) {
	for _, l := range p.BrokenLinks() {
		if !l.OnlyLarge && l.Via == "" && !p.hasStream(l.Node, Bulk) {
			names = append(names, l.Node)
		}
	}
	return names
}

// hasStream reports whether a lane has an open, direct stream to a node.
func (p *Port) hasStream(node string, lane Lane) bool {
	found, has := p.lanes.Load(laneKey{node, lane})
	if !has {
		return false
	}
	f := found.(*laneConn).last.Load()
	if f == nil {
		return false
	}

	select {
	case <-f.done:
		return false
	default:
		return true
	}
}

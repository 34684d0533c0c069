package sharding

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// An owner of durable keys has no storage without its node's agent. This file records when the leader cannot reach that
// agent, and package ownership draws the consequences. See ADR 128.

// recordOutages begins and ends the outages that the probes show, and reports whether there were any.
func (c *Coordinator) recordOutages(ctx context.Context, s *fsm.State, term uint64, p *prober) (found bool) {
	begin, end := changedOutages(s, c.cluster.Now(), p)
	if len(begin)+len(end) == 0 {
		return false
	}

	if len(begin) > 0 {
		c.log.Warn("cannot reach the node of some instances; their durable keys move to other instances", "instances", begin)
	}
	if _, err := c.cluster.Propose(ctx, fsm.RecordOutages{Term: term, Begin: begin, End: end}); err != nil && ctx.Err() == nil {
		c.log.Warn("cannot record the outages of instances", "error", err)
	}
	return true
}

// changedOutages returns the instances whose outage begins, and those whose outage ends.
func changedOutages(s *fsm.State, now time.Time, p *prober) (begin, end []string) {
	for _, k := range s.Keyspaces.All() {
		if !k.IsDurableMap() {
			continue
		}

		for id, i := range s.InstancesOf(k.Owners) {
			switch {
			case i.State.Terminal():
			case i.Outage.IsOngoing():
				if !p.isSilent(i.Node) && !isBlocked(s, i.Node) {
					end = append(end, id)
				}
			case (p.isUnreachable(i.Node) || isBlocked(s, i.Node)) && !isExpectedBack(s, i.Node, now):
				begin = append(begin, id)
			}
		}
	}
	return begin, end
}

// isBlocked reports whether most nodes cannot call a node, although the leader may still have a connection to it.
func isBlocked(s *fsm.State, node string) bool {
	n, exists := s.Nodes.Get(node)
	if !exists {
		return false
	}
	_, has := n.Condition(fsm.ConditionPeerPortBlocked)
	return has
}

// isExpectedBack reports whether a node has announced its absence. In a restart its shards have moved already, and in
// an upgrade in place its old process serves them.
func isExpectedBack(s *fsm.State, node string, now time.Time) bool {
	n, exists := s.Nodes.Get(node)
	return exists && (n.Stopping || now.Before(n.GraceUntil))
}

// isLossOfDurableOwner reports whether a change leaves durable keys without an owner that can serve them. The proxies hold
// the requests of one that has begun to drain.
func isLossOfDurableOwner(s *fsm.State, c fsm.Change) bool {
	if c.Table != fsm.TableInstances {
		return false
	}

	i, isInstance := c.New().(*fsm.Instance)
	if !isInstance || i == nil || (i.State.Active() && !i.Outage.IsOngoing()) {
		return false
	}
	_, _, isDurable := s.DurableKeyspaces(i.Group)
	return isDurable
}

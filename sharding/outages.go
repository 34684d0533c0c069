package sharding

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/instance/shardtrial"
	"github.com/pacelinehq/paceline/internal/keystate"
)

// An owner of durable keys has no storage without its node's agent. So it loses its shards when the leader cannot reach
// that agent, and gets none for a while afterwards. See ADR 128.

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
		if k.Durable == "" || k.Owners == "" {
			continue
		}

		for id, i := range s.InstancesOf(k.Owners) {
			switch {
			case i.State.Terminal():
			case i.Outage.IsOngoing():
				if !p.isSilent(i.Node) {
					end = append(end, id)
				}
			case p.isUnreachable(i.Node) && !isExpectedBack(s, i.Node, now):
				begin = append(begin, id)
			}
		}
	}
	return begin, end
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

// verdictOn returns what is known of an owner that may not respond. An outage counts only for durable keys, because
// nothing fences the group's other keyspaces.
func (p *planner) verdictOn(id string) verdict {
	if p.k.Durable == "" {
		return p.verdicts[id]
	}
	if i, exists := p.s.Instances.Get(id); exists && !i.State.Terminal() && i.Outage.IsOngoing() {
		return hung
	}
	return p.verdicts[id]
}

// holdAfterOutages makes the owners unfit whose outage has ended only recently, unless they are needed.
func (p *planner) holdAfterOutages() {
	if p.k.Durable == "" {
		return
	}

	var steady, held []owner
	for _, o := range p.owners {
		switch {
		case !o.fit:
		case p.isOnHold(o):
			held = append(held, o)
		default:
			steady = append(steady, o)
		}
	}

	// If all are on hold, the shards stay with those that have them.
	if len(steady) == 0 {
		steady = slices.DeleteFunc(slices.Clone(held), func(o owner) bool { return len(p.ownedBy(o.id)) == 0 })
	}
	for n, o := range p.owners {
		if slices.Contains(held, o) && !slices.Contains(steady, o) && p.canDoWithout(o, steady) {
			p.owners[n].fit = false
		}
	}
}

func (p *planner) isOnHold(o owner) bool {
	outage := p.instance(o).Outage
	return outage != nil && !p.hasReached(keystate.HoldEnd(outage))
}

// canDoWithout reports whether some others can stand in for an owner. A rollout that compares versions by their shards
// needs an owner of each.
func (p *planner) canDoWithout(o owner, others []owner) bool {
	needsSameRelease := shardtrial.Of(p.s, p.k.Owners) != nil
	return slices.ContainsFunc(others, func(other owner) bool {
		return !needsSameRelease || p.instance(other).Release() == p.instance(o).Release()
	})
}

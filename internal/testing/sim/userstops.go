package sim

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/fsm"
)

// userStop is an instance as it was before a user stopped it, and the log time of the stop.
type userStop struct {
	before *fsm.Instance
	at     time.Time
}

// noteUserStops records the active instances that users have stopped in an entry, directly or through a backup.
// Such stops have no term. A stop by the reconciler is never excused, even if it has lost its term.
func (inv *invariants) noteUserStops(prev, next *fsm.State, e *fsm.Entry, o *fsm.Outcome) {
	for k, c := range e.Commands {
		if o.Errs[k] != nil || c.Actor == "reconciler" {
			continue
		}
		var stop fsm.StopInstances
		if c.Name != stop.Name() || !inv.decode(c, &stop) || stop.Term != 0 {
			continue
		}
		for _, id := range stop.Instances {
			if i, ok := prev.Instances.Get(id); ok && i.State.Active() {
				inv.userStops[id] = userStop{before: i, at: next.Time()}
			}
		}
	}
}

// countAsPlanned counts the matching instances of a group as the leader may have seen them. A user's stop can reach
// the log between a plan and its proposal, so an instance that a user has just stopped counts as it was before.
func (inv *invariants) countAsPlanned(s *fsm.State, group string, matches func(*fsm.Instance) bool) (n int) {
	for id, i := range s.InstancesOf(group) {
		stop, wasStopped := inv.userStops[id]
		switch {
		case matches(i):
			n++
		case wasStopped && s.Time().Sub(stop.at) < maxPlanAge && matches(stop.before):
			n++
			inv.excusedStops++
		}
	}
	return n
}

// racingUser stops a group's instances between the leader's plan and its proposal. In each process, it does so once
// for each group and kind of command, so that rollouts still end.
type racingUser struct {
	node.Cluster
	raced sync.Map
}

func (u *racingUser) Propose(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	switch c := c.(type) {
	case fsm.StopInstances:
		s := u.State()
		if i, ok := s.Instances.Get(c.Instances[0]); ok && i.Serves() && isOutdated(s, i) {
			u.stopBefore(ctx, c, i.Group, c.Instances)
		}
	case fsm.AdvanceRollout:
		if c.Share > 0 {
			u.stopBefore(ctx, c, c.Group, nil)
		}
	}
	return u.Cluster.Propose(ctx, c)
}

func isOutdated(s *fsm.State, i *fsm.Instance) bool {
	g, ok := s.Groups.Get(i.Group)
	return ok && i.Release() != g.Release()
}

// stopBefore stops the serving instances of a group, except for the spared ones.
func (u *racingUser) stopBefore(ctx context.Context, planned fsm.Command, group string, spared []string) {
	stop := fsm.StopInstances{Cause: "by hand"}
	for id, i := range u.State().InstancesOf(group) {
		if i.Serves() && !slices.Contains(spared, id) {
			stop.Instances = append(stop.Instances, id)
		}
	}
	if len(stop.Instances) == 0 {
		return
	}
	if _, hasRaced := u.raced.LoadOrStore(group+"/"+planned.Name(), true); hasRaced {
		return
	}
	_, _ = u.Cluster.Propose(fsm.WithActor(ctx, "user"), stop) // Stats.ExcusedStops shows whether it took effect
}

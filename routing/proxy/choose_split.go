package proxy

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/balance"
)

// fillPools divides the instances that get requests into the pools of the target's split.
func (t *target) fillPools(n *plan, zone string, usable, steady []*upstream) (err error) {
	for id := range fsm.NumPools {
		p := &t.pools[id]
		p.first, p.ups = len(t.ups), inPool(usable, id)
		if all := t.panicSet(id, usable, steady); all != nil {
			p.ups, t.panic = all, true
		}
		t.ups = append(t.ups, p.ups...)
		if failed := p.makeSet(&t.spec, n, zone); failed != nil {
			err = failed
		}
	}
	for want := range fsm.NumPools {
		// Requests that find a pool full, or are retried, never add to the canaries or to a side without a share.
		ids := []fsm.Pool{t.split.Resolve(want, func(id fsm.Pool) bool { return len(t.pools[id].ups) > 0 })}
		if t.split.IsJudged() {
			ids = append(ids, fsm.PoolStable, fsm.PoolBaseline)
		}
		for _, id := range ids {
			if p := &t.pools[id]; !slices.Contains(t.order[want], p) {
				t.order[want] = append(t.order[want], p)
			}
		}
	}
	return err
}

func inPool(list []*upstream, id fsm.Pool) []*upstream {
	return slices.DeleteFunc(slices.Clone(list), func(u *upstream) bool { return u.pool != id })
}

// panicSet returns the instances that a pool uses when too few are usable to carry its load, or nil.
func (t *target) panicSet(id fsm.Pool, usable, steady []*upstream) []*upstream {
	// Those that are starting were never healthy: they would refuse, and do not
	// make a group look ill.
	known := slices.DeleteFunc(inPool(steady, id), func(u *upstream) bool { return u.Health == fsm.Unknown })
	good := len(inPool(usable, id))
	if good*100 >= len(known)**t.spec.Balancer.PanicThresholdPercent {
		return nil
	}
	// Requests to instances of dead nodes would relieve nobody, unless there are no others.
	all := slices.DeleteFunc(slices.Clone(known), func(u *upstream) bool { return u.ejection.IsNodeDead() })
	if len(all) == 0 {
		all = known
	}
	// The stable pool is large enough to take over from the others. They are too small to relieve it,
	// but better than dead nodes.
	if good == 0 && len(usable) > 0 && (id != fsm.PoolStable || all[0].ejection.IsNodeDead()) {
		return nil
	}
	return all
}

// poolFor returns the pool that an attempt is meant for. A repeated choice, as for a retry or an
// orphaned session, is the main pool.
func (t *target) poolFor(point uint64, isRepeated bool) fsm.Pool {
	if isRepeated {
		return t.split.Main()
	}
	return t.split.PoolAt(point)
}

// pick chooses an instance of a pool or its fallbacks that was not tried and is not full, and
// returns it, or nil. The request counts as in flight there from then on.
func (t *target) pick(r *balance.Request, want fsm.Pool) *upstream {
	limit := int64(t.spec.Limits.MaxInFlightPerInstance)
	for _, p := range t.order[want] {
		if k := p.pick(p.localize(r), limit); k >= 0 {
			return p.ups[k]
		}
	}
	return nil
}

// hasUntried reports whether an instance is left that a retry may go to.
func (t *target) hasUntried(r *balance.Request) bool {
	return slices.ContainsFunc(t.order[t.split.Main()], func(p *pool) bool { return len(p.localize(r).Tried) < len(p.ups) })
}

package proxy

import (
	"math/rand/v2"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/balance"
	"github.com/pacelinehq/paceline/routing/internal/retry"
)

// pool is the instances of one [fsm.Pool] that get requests, with their balancer. It is immutable.
type pool struct {
	set   *balance.Set
	ups   []*upstream // at the same places as in set
	first int         // the place of ups[0] in the target's ups
}

// makeSet makes the balancer's set. Despite an error there is one, with a simpler policy.
func (p *pool) makeSet(spec *fsm.Service, n *plan, zone string) error {
	ends := make([]balance.Endpoint, len(p.ups))
	for k, u := range p.ups {
		weight := 1
		if info, ok := n.nodes[u.Node]; ok {
			weight = info.weight
		}
		ends[k] = balance.Endpoint{Key: u.Instance, Zone: u.Zone, Weight: weight, Since: u.since, Load: &u.load}
	}
	b := spec.Balancer
	if spec.Stickiness.Strategy == fsm.StickyHash {
		b.Policy = fsm.BalanceHash
	}
	cfg := balance.Config{
		Policy: b.Policy, BoundedLoadPercent: b.BoundedLoadPercent, SlowStart: b.SlowStart.Std(),
		ZoneAware: b.ZoneAware && zone != "", Zone: zone, ZoneShare: n.zoneShare,
	}
	var err error
	if p.set, err = balance.New(cfg, ends); err == nil {
		return nil
	}
	// The state has checked all of this but what follows from the nodes' rows.
	// Better far instances, or any, than none.
	cfg.ZoneAware = false
	if set, again := balance.New(cfg, ends); again == nil {
		p.set = set
		return err
	}
	p.set, _ = balance.New(balance.Config{Policy: fsm.BalanceRandom}, ends)
	return err
}

// localize returns a request with its tried instances as places in the pool instead of the target.
func (p *pool) localize(r *balance.Request) *balance.Request {
	if len(r.Tried) == 0 || p.first == 0 && int(slices.Max(r.Tried)) < len(p.ups) {
		return r
	}
	local := *r
	local.Tried = make([]int32, 0, retry.MaxAttempts)
	for _, k := range r.Tried {
		if k -= int32(p.first); k >= 0 && int(k) < len(p.ups) {
			local.Tried = append(local.Tried, k)
		}
	}
	return &local
}

// pick chooses an instance that was not tried and is not full, or returns -1. The request
// counts as in flight there from then on.
func (p *pool) pick(r *balance.Request, limit int64) int {
	tried := len(r.Tried)
	for {
		k := p.set.Pick(r)
		if k >= 0 && !p.ups[k].stats.begin(limit) { // it is full, which is not to have been tried
			if len(r.Tried) < cap(r.Tried) {
				r.Tried = append(r.Tried, int32(k))
				continue
			}
			k = p.anyFree(r.Tried[:tried], limit)
		}
		r.Tried = r.Tried[:tried]
		if k < 0 {
			return -1
		}
		p.ups[k].load.Begin()
		return k
	}
}

// anyFree returns any instance that is neither full nor tried, or -1. It is for when the
// balancer keeps finding full ones.
func (p *pool) anyFree(tried []int32, limit int64) int {
	first := rand.N(len(p.ups))
	for n := range p.ups {
		k := (first + n) % len(p.ups)
		if !slices.Contains(tried, int32(k)) && p.ups[k].stats.begin(limit) {
			return k
		}
	}
	return -1
}

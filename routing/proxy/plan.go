package proxy

import (
	"hash/fnv"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/routing"
	"github.com/pacelinehq/paceline/routing/internal/routekey"
	"github.com/pacelinehq/paceline/routing/session"
)

// plan is everything that a request needs to find its instance, made from one
// state. It is immutable.
type plan struct {
	index     uint64
	revision  uint64 // of the state
	basis     planBasis
	digest    uint64 // of the state's ServiceIndexes
	complete  bool   // a leader has confirmed the state: there are no other services
	routes    *routing.Routes
	targets   map[string]*target // by group
	nodes     map[string]nodeInfo
	nodesSum  uint64
	guarded   []guardedPrefix
	zoneShare float64               // the share of all nodes that stand in our zone
	idle      map[int]time.Duration // the longest idle timeout of a port's services
	idleHTTPS time.Duration         // and of the services with HTTPS

	hasDurableKeys bool // some service has
}

// idleTimeout is the longest idle timeout of a listener's services, or 0 if it has none.
func (n *plan) idleTimeout(e *endpoint) time.Duration {
	switch e.kind {
	case kindInternal:
		return n.targets[e.group].spec.Timeouts.Idle.Std()
	case kindKeys:
		return keysIdle
	case kindHTTP, kindHTTPS:
		return n.idleHTTPS
	}
	return n.idle[e.port]
}

// nodeInfo is what a node's row says of its instances.
type nodeInfo struct {
	zone   string
	weight int
	check  nodeCheck

	stopping bool
}

// planner makes the plans, and holds the newest.
type planner struct {
	*env
	ports    *ports
	dialled  *socket.Tracker[*upConn]
	current  atomic.Pointer[plan] // nil before the first
	outdated chan struct{}        // asks the janitor for a new plan
	ejected  atomic.Uint64        // counts the changes of ejections in all services

	mu       sync.Mutex // held while a plan is made
	services map[string]*service
	departed []*instance // in no plan any more, but with something in flight
	followed *followed   // nil while the state itself is followed
}

// targets returns the targets of the newest plan, by group.
func (p *planner) targets() map[string]*target {
	if pl := p.current.Load(); pl != nil {
		return pl.targets
	}
	return nil
}

// noteEjection makes the next plan see that an instance of a service was ejected or is back.
func (p *planner) noteEjection(s *service) {
	s.ejected.Add(1)
	p.ejected.Add(1)
}

// replanSoon has the janitor make a new plan, after an instance of a service was ejected or is back.
func (p *planner) replanSoon(s *service) {
	p.noteEjection(s)
	select {
	case p.outdated <- struct{}{}:
	default:
	}
}

// replanNow makes the next plan and opens and closes the services' own ports. It
// takes the state when it is its turn: with an older one, the plan would go back.
func (p *planner) replanNow() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.replanLocked()
}

// replanLocked is replanNow with p.mu held.
func (p *planner) replanLocked() {
	complete := p.cfg.Cluster.Confirmed() // before the state is taken, which may get newer in between
	s := p.cfg.Cluster.State()
	if p.cfg.Sessions != nil {
		p.cfg.Sessions.Use(s)
	}
	p.replan(s, complete)
	p.ports.adjust()
}

// caughtUp returns a plan with every service of the node's state. Plans follow the state by a moment, in which
// the API has already acknowledged a new service; so a client is refused only by the plan that this returns.
// Any client can cause a call, but only a change of a service causes a new plan.
func (p *planner) caughtUp() *plan {
	if pl := p.current.Load(); !p.isBehind(pl) {
		return pl
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isBehind(p.current.Load()) {
		p.replanLocked()
	}
	return p.current.Load()
}

// isBehind reports whether a service has changed, or whether the state is confirmed, since a plan was made.
func (p *planner) isBehind(pl *plan) bool {
	if pl.complete != p.cfg.Cluster.Confirmed() {
		return true
	}
	return pl.digest != p.cfg.Cluster.State().ServiceIndexes.Digest()
}

// replanned returns a group's target by the newest state.
func (p *planner) replanned(group string) *target {
	if p.current.Load().index < p.cfg.Cluster.State().Index() {
		p.replanNow()
	}
	return p.targets()[group]
}

// replan makes the next plan from a state; complete says that a leader has
// confirmed it. p.mu is held.
func (p *planner) replan(s *fsm.State, complete bool) {
	last, old := p.current.Load(), p.targets()
	next := &plan{index: s.Index(), revision: s.Revision(), digest: s.ServiceIndexes.Digest(), complete: complete}
	next.readNodes(s, p.cfg.Zone)
	next.basis = p.basisOf(s, next)

	groups, areKnown := p.changedGroups(s, last, next)
	if !areKnown {
		groups = allGroups(s, old)
	}
	next.targets = p.retargetAll(s, next, groups, old)

	if added, isAll := addedServices(groups, old, next.targets); areKnown && isAll {
		next.extendRoutes(s, last, added)
	} else {
		next.buildRoutes(s)
	}
	p.current.Store(next)

	for _, name := range groups {
		if before, now := old[name], next.targets[name]; before != nil && now != before {
			p.replaceTarget(before, now)
		}
	}
	p.forgetDeparted()
}

// retargetAll returns the targets of the next plan: the old ones, but for some groups.
func (p *planner) retargetAll(s *fsm.State, next *plan, groups []string, old map[string]*target) map[string]*target {
	if len(groups) == 0 {
		return old
	}

	targets := maps.Clone(old)
	if targets == nil {
		targets = map[string]*target{}
	}
	for _, name := range groups {
		if g, exists := s.Groups.Get(name); exists && g.Service != nil {
			targets[name] = p.retarget(s, next, g, old[name])
		} else {
			delete(targets, name)
		}
	}
	return targets
}

// replaceTarget ends a target that the newest plan no longer has. now is its successor, or nil.
func (p *planner) replaceTarget(before, now *target) {
	if now == nil {
		delete(p.services, before.group)
		before.exposure.end() // it may come back with access rules
	}
	p.departed = append(p.departed, before.retireMissing(now)...)

	// Whoever waits for an instance looks again.
	before.queue.Signal(math.MaxInt)
	before.paused.Signal(math.MaxInt)
	close(before.replaced)
	before.tenures.sweep(now)
}

// buildRoutes makes the routes of all services.
func (n *plan) buildRoutes(s *fsm.State) {
	n.routes, n.idle = routing.NewRoutes(s.Groups.All()), map[int]time.Duration{}
	for _, t := range n.targets {
		n.noteListeners(t)
	}
}

// extendRoutes takes the routes of the last plan, and adds those of new services.
func (n *plan) extendRoutes(s *fsm.State, last *plan, added []string) {
	n.routes = last.routes.With(func(yield func(string, *fsm.Group) bool) {
		for _, name := range added {
			if g, _ := s.Groups.Get(name); !yield(name, g) {
				return
			}
		}
	})

	n.guarded, n.idle, n.idleHTTPS = slices.Clip(last.guarded), maps.Clone(last.idle), last.idleHTTPS
	n.hasDurableKeys = last.hasDurableKeys
	for _, name := range added {
		n.noteListeners(n.targets[name])
	}
}

// noteListeners adds what a service asks of its listeners: a guard for its prefix, its idle timeout, and the port of durable keys.
func (n *plan) noteListeners(t *target) {
	n.guardPrefix(t)
	n.hasDurableKeys = n.hasDurableKeys || t.isDurable()
	for _, l := range t.spec.Listeners {
		n.idle[l.Port] = max(n.idle[l.Port], t.spec.Timeouts.Idle.Std())
	}
	if t.spec.HTTPS != nil {
		n.idleHTTPS = max(n.idleHTTPS, t.spec.Timeouts.Idle.Std())
	}
}

func (n *plan) readNodes(s *fsm.State, zone string) {
	n.nodes = map[string]nodeInfo{}
	h := fnv.New64a()
	here := 0
	for name, row := range s.Nodes.All() {
		info := nodeInfo{zone: row.Zone, weight: row.Weight(), check: checkOf(row), stopping: row.Stopping}
		n.nodes[name] = info
		_, _ = io.WriteString(h, name+"\x00"+info.zone+"\x00"+strconv.Itoa(info.weight)+"\x00"+strconv.FormatBool(info.stopping))
		if row.Zone == zone {
			here++
		}
	}
	n.nodesSum = h.Sum64()
	if all := len(n.nodes); all > 0 {
		n.zoneShare = float64(here) / float64(all)
	}
}

// longAgo is the age of instances that ran before this proxy did: their slow start is
// over.
const longAgo = 24 * time.Hour

// retarget returns the target of a group. It is the one of the last plan, if nothing has
// changed.
func (p *planner) retarget(s *fsm.State, n *plan, g *fsm.Group, before *target) *target {
	svc := p.services[g.Name]
	if svc == nil {
		svc = &service{group: g.Name}
		svc.arrivals.Mark(p.clock.Now())
		svc.limited.Mark(p.clock.Now())
		p.services[g.Name] = svc
	}
	stamp := targetStamp{nodes: n.nodesSum, ejected: svc.ejected.Load(), comparison: s.Comparison(g.Name), followed: p.followed}
	if row, ok := s.ServiceIndexes.Get(g.Name); ok {
		stamp.index = row.Index
	}
	stamp.maintenance, _ = s.Maintenances.Get(g.Name)
	stamp.passwords = passwordsStamp(s, g.Service)
	stamp.shards = shardsStamp(s, g.Service)
	stamp.isRecorded = p.cfg.Recorder != nil && g.Service.LogsRequests()
	if before != nil && before.stamp == stamp {
		return before
	}
	t := &target{service: svc, spec: g.Service.WithDefaults(), stamp: stamp, all: map[string]*upstream{}, tags: map[[16]byte]*upstream{}}
	t.declared = g.Service
	t.shards, t.replaced = p.shardMapOf(s, t), make(chan struct{})
	t.split = s.TrafficSplit(g.Name)
	t.tally = tallyFor(p, t.split, before)
	t.hash = routekey.NewHashSource(&t.spec)
	t.stateLife = stateLifeOf(&t.spec)
	t.cookie = newCookieSpec(t.group, &t.spec)
	t.hsts = hstsValue(t.spec.HTTPS)
	t.exposure = exposureOf(t, before)
	if p.isRestricted(g.Name) {
		t.exposure.end()
	}
	usable, steady := p.findUpstreams(s, t, before)
	usable, steady = t.withoutDownNodes(usable, steady)
	if t.spec.Stickiness.Strategy != fsm.StickyHash { // its sessions would move there and back
		usable, steady = n.withoutStoppingNodes(usable, steady)
	}
	if err := t.fillPools(n, p.cfg.Zone, usable, steady); err != nil {
		p.log.Warn("cannot apply a service's load balancing settings", "group", t.group, "err", err)
	}
	t.compared = p.compareVersions(s, n, t, before)
	p.prepareSite(s, g, t, before)
	return t
}

// findUpstreams fills t.all with the group's instances. It returns those that are healthy
// and not ejected, and all that do not drain.
func (p *planner) findUpstreams(s *fsm.State, t, before *target) (usable, steady []*upstream) {
	now, avoidances := p.clock.Now(), s.Avoidances(t.group)
	for _, i := range p.instancesOf(s, t.group) {
		e, ok := i.Endpoint()
		if !ok {
			continue
		}
		var u *upstream
		if before != nil {
			u = before.all[e.Instance]
		}
		switch pool, avoidedUntil := t.split.PoolOf(i), avoidances[i.ID]; {
		case u == nil || u.Incarnation != e.Incarnation || u.Address != e.Address:
			u = &upstream{e, &instance{id: e.Instance, group: t.group, addr: e.Address, node: e.Node, hasTurns: i.Turns, handles: strings.Fields(i.Handles), release: i.Release(), suspect: make(chan struct{}, 1), dialled: p.dialled, allIdle: &p.idle, cfg: &p.cfg}, pool, avoidedUntil}
			u.turnSecret = s.TurnSecretOf(i)
		case u.Endpoint != e || u.pool != pool || !u.avoidedUntil.Equal(avoidedUntil):
			u = &upstream{e, u.instance, pool, avoidedUntil}
		}
		switch {
		case u.since != 0 || e.Health != fsm.Healthy:
		case before == nil: // it has been there before this proxy, as far as that knows
			u.since = now - longAgo
		default:
			u.since = now
		}
		t.all[e.Instance] = u
		t.tags[session.InstanceTag(e.Instance)] = u
		if s.IsOnDownNode(i) {
			t.noteDownNode(u)
		}
		if e.Draining {
			continue
		}
		steady = append(steady, u)
		keepsHashedSessions := t.spec.Stickiness.Strategy == fsm.StickyHash && u.ejection.IsPartial() // see passOverEjected
		if e.Health == fsm.Healthy && (!u.ejection.IsOut() || keepsHashedSessions) {
			usable = append(usable, u)
		}
	}
	return usable, steady
}

// retireMissing closes the idle connections of instances that the next target
// does not have, and returns those instances.
func (t *target) retireMissing(next *target) (retired []*instance) {
	for id, u := range t.all {
		if next == nil || next.all[id] == nil || next.all[id].instance != u.instance {
			u.retire()
			retired = append(retired, u.instance)
		}
	}
	return retired
}

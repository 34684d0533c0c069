package scaling_test

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

// How the owners of a version behave. The broken ones never release a shard.
const (
	returns500  = "returns 500"
	hangs       = "hangs"
	refuses     = "refuses"
	loads       = "refuses for a minute after it has got shards"
	loadsUnfit  = "fails its traffic check for a minute after it has got shards"
	roughStart  = "returns 500 for two seconds after it has got shards"
	breaksLater = "returns 500 from its fourth second with shards on"
	neverPasses = "never passes its traffic check"
	neverLoads  = "fails its traffic check once it has shards"
	needsShards = "passes its traffic check only with shards"
)

const (
	trialStep      = 100 * time.Millisecond
	requestTimeout = 30 * time.Second
	numProxies     = 3
)

// routedWorld is a world whose group routes by shard. It runs the real shard coordinator, and plays the owners and the
// requests through three proxies with real meters, in steps of 100 ms.
type routedWorld struct {
	*world
	coordinator *shardCoordinator
	rng         *rand.Rand
	start       time.Time
	lastView    routedView

	// perStep is the number of requests in a step, and keys the number of keys that they have.
	perStep, keys int
	// badKey fails under every version, and has every second request if it is set.
	badKey string
	// outage is how all versions behave from outageFrom until outageUntil.
	outage                  string
	outageFrom, outageUntil time.Time
	// clientTimeout is when a client gives up; 0 for never.
	clientTimeout time.Duration

	// shardMap is the name of the keyspace. alarms is nil unless the keys are durable.
	shardMap string
	alarms   *alarmWorld
	// askers is nil unless other keys ask questions.
	askers *askers

	shardWait  time.Duration
	open       []*keyedRequest
	comparison fsm.Comparison
	trials     [numProxies]*shardtrial.Meter
	meters     [numProxies]*canary.Meter

	owners    []string // by shard
	handovers int
	// firstHandover is when the deployed version first got a shard.
	firstHandover time.Time
	failures      int
}

// routedView holds the rows that each step reads. Most steps see the same state as the last one.
type routedView struct {
	state      *fsm.State
	shards     []fsm.Shard
	instances  map[string]*fsm.Instance
	running    []*fsm.Instance
	comparison fsm.Comparison
	rollout    *fsm.Rollout
}

type keyedRequest struct {
	key     string
	shard   int
	proxy   int
	arrived time.Time
	// attempt is the last one. If isSent is not set, its owner has refused it since attempt.Began.
	attempt shardtrial.Attempt
	meter   *shardtrial.Meter
	isSent  bool
}

func newRoutedWorld(t *testing.T, size, shards int, seed uint64, edits ...func(*fsm.Group)) *routedWorld {
	return newWorldOnShards(t, "rooms", size, shards, seed, edits...)
}

// newWorldOnShards gives the group durable keys if the keyspace has the group's name.
func newWorldOnShards(t *testing.T, shardMap string, size, shards int, seed uint64, edits ...func(*fsm.Group)) *routedWorld {
	base := newWorld(t, size, fsm.Update{}, judged, func(w *world) { w.hasService = true })
	w := &routedWorld{world: base, rng: rand.New(rand.NewPCG(seed, 123)), start: base.now, shardMap: shardMap, perStep: size, keys: 200, owners: make([]string, shards)}
	w.coordinator = newShardCoordinator(base)
	w.proxies.override = w.assess

	route := fsm.ShardRoute{Key: "path:1", Durable: true}
	if shardMap != "web" {
		w.must(t, fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: shardMap, Owners: "web", Shards: shards}})
	}
	w.change(func(g *fsm.Group) {
		routeByShard(g)
		if shardMap == "web" {
			g.Service.RouteByShard = &route
		}
		for _, edit := range edits {
			edit(g)
		}
	})
	w.shardWait = w.State().ShardWait(w.keyspace())
	w.play(5 * time.Second)
	return w
}

func (w *routedWorld) deploy(behaviour string) {
	w.handovers, w.failures, w.firstHandover = 0, 0, time.Time{}
	w.world.deploy(behaviour)
}

func (w *routedWorld) play(d time.Duration) {
	w.t.Helper()
	for range d / time.Second {
		for range time.Second / trialStep {
			w.now = w.now.Add(trialStep)
			w.followState()
			w.serveRequests()
			w.alarms.deliver()
			w.askers.ask()
			w.checkTraffic()
			w.moveShards()
		}
		w.now = w.now.Add(-time.Second)
		w.tick()
	}
}

// finish plays until the rollout and its requests have ended, and checks its state.
func (w *routedWorld) finish(want fsm.RolloutState) {
	w.t.Helper()
	for began := w.now; !w.rollout().State.Terminal() && w.now.Sub(began) < 15*time.Minute; {
		w.play(time.Second)
	}
	w.play(5 * time.Second)
	if r := w.rollout(); r.State != want {
		w.t.Fatalf("the rollout is not %s: %+v\n%s", want, r.RolloutProgress, w.explain(0))
	}
	w.serving(map[int]int{w.group().Version: w.group().Desired})
}

func (w *routedWorld) keyspace() *fsm.Keyspace { k, _ := w.State().Keyspaces.Get(w.shardMap); return k }

// view returns the rows of the current state. The caller must not change them.
func (w *routedWorld) view() *routedView {
	if s := w.State(); s != w.lastView.state {
		w.lastView = routedView{
			state: s, shards: s.ShardsOf(w.shardMap), instances: maps.Collect(s.Instances.All()), running: w.in(fsm.Running),
			comparison: s.Comparison("web"), rollout: w.rollout(),
		}
	}
	return &w.lastView
}

func (w *routedWorld) instance(id string) *fsm.Instance { return w.view().instances[id] }

func (w *routedWorld) isBroken(id string) bool {
	i := w.instance(id)
	return i == nil || slices.Contains([]string{returns500, hangs, refuses}, w.behaves[i.Version])
}

func (w *routedWorld) isInOutage() bool {
	return !w.now.Before(w.outageFrom) && w.now.Before(w.outageUntil)
}

// moveShards releases what was asked for in the last step, and plans. Nobody can save a shard during an outage.
func (w *routedWorld) moveShards() {
	release := fsm.ReleaseShards{Keyspace: w.shardMap}
	for n, shard := range w.view().shards {
		if shard.Next != "" && !w.isBroken(shard.Owner) && !w.isInOutage() {
			release.Shards = append(release.Shards, fsm.ReleasedShard{Shard: n, Epoch: shard.Epoch})
		}
	}
	if len(release.Shards) > 0 {
		w.must(w.t, release)
	}
	w.coordinator.passIfDue()

	for n, shard := range w.view().shards {
		if shard.Owner == w.owners[n] || shard.Owner == "" {
			continue
		}
		w.owners[n] = shard.Owner
		w.handovers++
		if w.firstHandover.IsZero() && w.instance(shard.Owner).Release() == w.rollout().To {
			w.firstHandover = w.now
		}
	}
}

// ownedFor returns how long an instance has had its oldest shard, and whether it has any.
func (w *routedWorld) ownedFor(id string) (longest time.Duration, isOwner bool) {
	for _, shard := range w.view().shards {
		if shard.Owner == id {
			longest, isOwner = max(longest, w.now.Sub(time.UnixMilli(int64(shard.Epoch)))), true
		}
	}
	return longest, isOwner
}

// checkTraffic reports the traffic checks of the versions that have one.
func (w *routedWorld) checkTraffic() {
	for _, i := range w.view().running {
		if i.Traffic == "" {
			continue
		}

		age, isOwner := w.ownedFor(i.ID)
		fails := map[string]bool{neverPasses: true, neverLoads: isOwner, needsShards: !isOwner, loadsUnfit: isOwner && age < time.Minute}
		result := fsm.CheckPassing
		if fails[w.behaves[i.Version]] {
			result = fsm.CheckFailing
		}
		if result != i.Traffic {
			n, _ := w.State().Nodes.Get(i.Node)
			report := fsm.InstanceReport{ID: i.ID, State: i.State, Health: i.Health, Address: i.Address, Traffic: result}
			w.must(w.t, fsm.ReportInstances{Node: i.Node, NodeIncarnation: n.Incarnation, Reports: []fsm.InstanceReport{report}})
		}
	}
}

// behaviourOf returns what an owner does with a request now.
func (w *routedWorld) behaviourOf(id, key string) string {
	if w.instance(id) == nil {
		return returns500
	}

	age, _ := w.ownedFor(id)
	switch is := w.behaves[w.instance(id).Version]; {
	case w.isInOutage():
		return w.outage
	case key != "" && key == w.badKey, is == roughStart && age < 2*time.Second, is == breaksLater && age > 3*time.Second:
		return returns500
	case is == loads && age < time.Minute:
		return refuses
	default:
		return is
	}
}

func (w *routedWorld) clock() time.Duration { return w.now.Sub(w.start) }

// followState does what a proxy does with a new plan.
func (w *routedWorld) followState() {
	c, r := w.view().comparison, w.view().rollout
	var serving [2]int
	for _, i := range w.view().running {
		if i.Release() == c.New {
			serving[0]++
		} else {
			serving[1]++
		}
	}
	isOfOther := func(s fsm.Shard) bool { return w.instance(s.Owner) == nil || w.instance(s.Owner).Release() != c.New }

	for p := range numProxies {
		if c != w.comparison || w.trials[p] == nil {
			w.trials[p], w.meters[p] = w.trials[p].Renew(w.clock()), canary.NewMeter(c)
		}
		if r.IsHandedBack() {
			w.trials[p].HandBack(w.clock(), r.HandBack.Since, slices.DeleteFunc(slices.Clone(w.view().shards), isOfOther))
		}
		if w.clock()%time.Second == trialStep {
			w.meters[p].Reroute(w.clock(), serving[0], serving[1])
		}
	}
	w.comparison = c
}

func (w *routedWorld) serveRequests() {
	for range w.perStep {
		key := strconv.Itoa(w.rng.IntN(w.keys))
		if w.badKey != "" && w.rng.IntN(2) == 0 {
			key = w.badKey
		}
		shard, err := sharding.ShardOf(w.keyspace(), key)
		must(w.t, err)
		w.open = append(w.open, &keyedRequest{key: key, shard: shard, proxy: w.rng.IntN(numProxies), arrived: w.now})
	}

	shards := w.view().shards
	behaviours := map[string]string{}
	behaviourOf := func(id, key string) string {
		if _, isKnown := behaviours[id]; !isKnown {
			behaviours[id] = w.behaviourOf(id, "")
		}
		if key == w.badKey {
			return w.behaviourOf(id, key)
		}
		return behaviours[id]
	}
	w.open = slices.DeleteFunc(w.open, func(r *keyedRequest) bool { return w.advance(r, shards, behaviourOf) })
}

// advance takes a request one step further, and reports whether it has ended.
func (w *routedWorld) advance(r *keyedRequest, shards []fsm.Shard, behaviourOf func(id, key string) string) bool {
	shard, wait := shards[r.shard], w.shardWait
	owner := w.instance(shard.Owner)

	if !r.isSent && owner != nil && owner.CanServe() && shard.Next == "" {
		if r.attempt.Epoch != shard.Epoch {
			r.attempt = shardtrial.Attempt{
				Instance: owner.ID, IsNew: owner.Release() == w.comparison.New, Epoch: shard.Epoch, Key: xxh3.HashString(r.key), Began: w.clock(),
			}
		}
		r.meter = w.trials[r.proxy]
		r.meter.Ask(r.attempt)
		if r.isSent = behaviourOf(owner.ID, r.key) != refuses; r.isSent {
			r.attempt.Began = w.clock()
		}
	}

	r.attempt.Ended = w.clock()
	hasLeft := w.clientTimeout > 0 && w.now.Sub(r.arrived) >= w.clientTimeout
	switch {
	case !r.isSent && !hasLeft && w.now.Sub(r.arrived) < wait:
		return false
	case !r.isSent:
		if r.attempt.Epoch == shard.Epoch && r.meter.GiveUp(r.attempt, wait) {
			w.record(r, 0)
		}
		w.failures++
		return true
	}

	switch is := behaviourOf(r.attempt.Instance, r.key); {
	case is == hangs && hasLeft:
		r.meter.GiveUp(r.attempt, requestTimeout)
		w.failures++
	case is == hangs && r.attempt.Ended-r.attempt.Began < requestTimeout:
		return false
	case is == hangs, is == returns500:
		r.meter.Fail(r.attempt)
		w.record(r, 500)
		w.failures++
	case r.meter.Serve(r.attempt):
		w.record(r, 200)
	}
	return true
}

func (w *routedWorld) record(r *keyedRequest, status int) {
	a := r.attempt
	w.meters[r.proxy].Record(canary.Attempt{IsNew: a.IsNew, IsCold: true, Began: a.Began, Ended: a.Ended, Status: status, Affinity: canary.Pinned, Session: a.Key})
}

// assess replaces a finding by that of the meters.
func (w *routedWorld) assess(f *canary.Finding) {
	if f.Comparison != w.comparison {
		*f = canary.Finding{}
		return
	}

	sum := &canary.Reading{Comparison: w.comparison}
	for p := range numProxies {
		inFlight := map[string]int{}
		for _, i := range w.view().running {
			if i.Release() == w.comparison.New {
				inFlight[i.ID] = 0
			}
		}

		reading := w.meters[p].Read(w.clock())
		reading.Shards = w.trials[p].Read(w.clock(), inFlight)
		reading.Alarms = w.alarms.read(p)
		reading.Questions = w.askers.read(p, inFlight)
		sum.Add(reading)
	}
	*f = canary.Assess(sum, "the old version")
	f.Shards = sum.Shards.Assess(w.now, numProxies)
	f.Alarms = sum.Alarms.Assess(w.now, numProxies)
	f.Questions = sum.Questions.Assess(w.now, numProxies)
}

// badOwnedUntil plays until the rollout ends, and returns how long after its first handover the version last had a shard.
func (w *routedWorld) badOwnedUntil() (took time.Duration) {
	w.t.Helper()
	bad := w.rollout().To
	for began := w.now; !w.rollout().State.Terminal() && w.now.Sub(began) < 15*time.Minute; {
		w.play(time.Second)
		if slices.ContainsFunc(w.view().shards, func(s fsm.Shard) bool { return w.instance(s.Owner).Release() == bad }) {
			took = w.now.Sub(w.firstHandover) + time.Second
		}
	}
	return took
}

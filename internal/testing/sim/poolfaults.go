package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/sim/simnet"
)

// The faults of a run with a pool.
const (
	SlowCall          PoolEvent = "slow call"
	CreatedButFailed  PoolEvent = "created, but failed"
	AppearsLate       PoolEvent = "failed, but appears later"
	NeverJoins        PoolEvent = "never joins"
	BootsLate         PoolEvent = "joins as its time ends"
	InvitationExpires PoolEvent = "invitation expires"
	DeleteIgnored     PoolEvent = "delete ignored"
	DeletedButFailed  PoolEvent = "deleted, but failed"
	GarbageList       PoolEvent = "garbage list"
	PartialList       PoolEvent = "partial list"
	ProviderDown      PoolEvent = "provider down"
	ZoneFull          PoolEvent = "zone full"
	PoolPartitioned   PoolEvent = "pool nodes cut off"
	MachineLost       PoolEvent = "machine lost"
)

// callFaults has the probability of each fault of a single call.
var callFaults = map[PoolEvent]float64{
	SlowCall: 0.05, CreatedButFailed: 0.08, AppearsLate: 0.08, NeverJoins: 0.08, BootsLate: 0.1, InvitationExpires: 0.08,
	DeleteIgnored: 0.1, DeletedButFailed: 0.1, GarbageList: 0.1, PartialList: 0.15,
}

// strikeChance is the probability that the leader is lost at a step of its work on the pool.
const strikeChance = 0.15

// poolFaults injects the faults of a run with a pool.
type poolFaults struct {
	ctx context.Context // ends with the run
	w   *World
	p   *poolRun
	// strikes is the goroutine that takes a leader away and brings it back.
	strikes sync.WaitGroup

	mu         sync.Mutex
	rng        *rand.Rand
	isOn       bool
	isStriking bool
	active     PoolEvent // the lasting fault under way
}

func newPoolFaults(ctx context.Context, p *poolRun) *poolFaults {
	return &poolFaults{ctx: ctx, w: p.w, p: p, rng: p.w.newRand(4001)}
}

// between draws a duration.
func between(rng *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(rng.Int64N(int64(most-least)))
}

func (f *poolFaults) between(least, most time.Duration) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return between(f.rng, least, most)
}

// chance reports true with a probability, and only while faults are on.
func (f *poolFaults) chance(probability float64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.isOn && f.rng.Float64() < probability
}

// happens draws whether a call has a fault.
func (f *poolFaults) happens(fault PoolEvent) bool {
	if !f.chance(callFaults[fault]) {
		return false
	}
	f.note(fault)
	return true
}

func (f *poolFaults) note(fault PoolEvent) {
	f.p.counter.count(fault)
	f.w.log.add("fault", string(fault))
}

func (f *poolFaults) isActive(fault PoolEvent) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.active == fault
}

func (f *poolFaults) setActive(fault PoolEvent) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.active = fault
}

func (f *poolFaults) setOn(isOn bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.isOn = isOn
}

// run injects faults until ctx ends, and returns when all are over.
func (f *poolFaults) run(ctx context.Context) {
	f.setOn(true)
	var wg sync.WaitGroup
	wg.Go(func() { f.loseLeaders(ctx) })
	wg.Go(func() { f.injectLastingFaults(ctx) })
	wg.Wait()

	f.setOn(false)
	f.strikes.Wait()
}

// loseLeaders strikes in bursts. Between them, a leader lasts long enough for its timeouts to count.
func (f *poolFaults) loseLeaders(ctx context.Context) {
	rng := f.w.newRand(4002)
	for pause(ctx, between(rng, 10*time.Second, 50*time.Second)) == nil {
		for left := 1 + rng.IntN(6); left > 0 && pause(ctx, between(rng, time.Second, 3*time.Second)) == nil; left-- {
			if leader := f.w.leader(); leader != nil {
				f.strike(leader, "at random")
			}
		}
	}
}

// strikeAt sometimes takes a leader away at a step of its work. The caller goes on, as a process does that is dying.
func (f *poolFaults) strikeAt(leader *machine, step string) {
	if f.chance(strikeChance) && f.strike(leader, step) {
		time.Sleep(time.Microsecond) // lets the fault begin
	}
}

// strike kills a leader, or cuts its power or its network, for a moment. It reports false while another one is away.
func (f *poolFaults) strike(leader *machine, step string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isStriking || !f.isOn {
		return false
	}
	f.isStriking = true
	how, away := f.rng.IntN(4), between(f.rng, 700*time.Millisecond, 2*time.Second)
	f.note(LeaderLostAt(step))

	f.strikes.Go(func() {
		if how == 0 {
			f.cutOff(f.ctx, []*machine{leader}, away)
		} else {
			leader.crash(how == 1)
			_ = pause(f.ctx, away)
			leader.start(f.ctx)
		}

		f.mu.Lock()
		defer f.mu.Unlock()
		f.isStriking = false
	})
	return true
}

// cutOff separates some machines from all others for a time.
func (f *poolFaults) cutOff(ctx context.Context, side []*machine, d time.Duration) {
	heal := f.w.netFaults.add(func(from, to *machine) simnet.Path {
		isCut := slices.Contains(side, from) != slices.Contains(side, to)
		return simnet.Path{CutStreams: isCut, CutPackets: isCut}
	})
	defer heal()
	_ = pause(ctx, d)
}

// injectLastingFaults takes turns with the faults that last. Most outlast the time after which a node that is down is deleted.
func (f *poolFaults) injectLastingFaults(ctx context.Context) {
	rng := f.w.newRand(4003)
	kinds := []PoolEvent{PoolPartitioned, ProviderDown, MachineLost, ZoneFull}
	for k := 0; pause(ctx, between(rng, 20*time.Second, 40*time.Second)) == nil; k++ {
		kind, lasts := kinds[k%len(kinds)], between(rng, poolJoinTimeout, 3*poolJoinTimeout)
		if kind == ProviderDown || kind == ZoneFull {
			f.note(kind)
			f.setActive(kind)
			_ = pause(ctx, lasts)
			f.setActive("")
			continue
		}

		switch nodes := f.awaitPoolNodes(ctx); {
		case len(nodes) == 0:
		case kind == MachineLost && f.canSpareADisk():
			f.note(kind)
			f.p.cloud.destroy(nodes[rng.IntN(len(nodes))].name)
		default:
			side := nodes[rng.IntN((len(nodes)+1)/2):]
			f.note(PoolPartitioned)
			f.w.log.add("fault", fmt.Sprintf("%d of %d pool nodes for %s", len(side), len(nodes), lasts))
			f.cutOff(ctx, side, lasts)
		}
	}
}

// awaitPoolNodes returns the pool's running machines once one of them leads a shard, or nil when ctx ends.
func (f *poolFaults) awaitPoolNodes(ctx context.Context) []*machine {
	for pause(ctx, time.Second) == nil {
		s := f.w.checker.state()
		nodes := slices.DeleteFunc(f.w.liveMachines(), func(m *machine) bool { return isInstalledByHand(m.name) })
		for _, row := range s.ReplicasOf(keyspace) {
			if slices.ContainsFunc(nodes, func(m *machine) bool { return m.name == s.NodeWith(row.Leader) }) {
				return nodes
			}
		}
	}
	return nil
}

// canSpareADisk reports whether each shard has three replicas in sync.
func (f *poolFaults) canSpareADisk() bool {
	for _, row := range f.w.committedState().ReplicasOf(keyspace) {
		if len(row.InSync) < 3 {
			return false
		}
	}
	return true
}

// blackOut switches all machines off for [blackoutTime], which costs next to no real time.
func (f *poolFaults) blackOut(ctx context.Context) {
	f.w.log.add("fault", "all machines lose power")
	for _, m := range f.w.liveMachines() {
		m.crash(true)
	}
	_ = pause(ctx, blackoutTime)
	f.w.startAll(ctx)
}

// steppedLeader is the cluster as a leader sees it that may be lost just before or after each entry about a pool.
type steppedLeader struct {
	node.Cluster
	faults *poolFaults
	m      *machine
}

// Propose implements [scaling.Cluster].
func (l *steppedLeader) Propose(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	step := stepOf(c)
	if step == "" {
		return l.Cluster.Propose(ctx, c)
	}

	l.faults.strikeAt(l.m, "before "+step)
	result, err := l.Cluster.Propose(ctx, c)
	if err == nil {
		l.faults.strikeAt(l.m, "after "+step)
	}
	return result, err
}

// stepOf returns the state into which a command takes a pool's machine, or "".
func stepOf(c fsm.Command) string {
	switch c := c.(type) {
	case fsm.ResizeNodePool:
		if len(c.Add) > 0 {
			return string(fsm.PoolMachineRequested)
		}
		if len(c.Drain) > 0 {
			return string(fsm.PoolMachineDraining)
		}
	case fsm.AdvancePoolMachine:
		if c.From != c.To {
			return string(c.To)
		}
	}
	return ""
}

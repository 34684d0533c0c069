package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/durablekeys"
	"github.com/pacelinehq/paceline/internal/durablekeys/entries"
	"github.com/pacelinehq/paceline/internal/node"
	"github.com/pacelinehq/paceline/internal/node/config"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/store"
)

// The load on durable keys.
const (
	// durableGroup is also the name of its template and of its shard map.
	durableGroup  = "lots"
	durableData   = durableGroup + "-data"
	durableShards = 4

	// The clients use lotsInUse keys at a time, and replace the oldest every lotInterval. So histories stay short, and
	// alarms are left that no later write replaces.
	lotsInUse   = 4
	lotInterval = 1500 * time.Millisecond

	// alarmsEndWithin is how long the last alarms may take after the cluster has converged. A retry may be a minute away.
	alarmsEndWithin = 2 * time.Minute
)

func groupWithDurableKeys() fsm.Group {
	route := &fsm.ShardRoute{Key: "path:1", Durable: true}
	return fsm.Group{
		Name: durableGroup, Template: durableGroup, MinSize: 1, MaxSize: 5, Desired: 3,
		Service: &fsm.Service{Hosts: []string{"lots.test"}, RouteByShard: route},
	}
}

func durableTemplate(release int) fsm.Template {
	t := autoTemplates()[1] // without its exec check, a service would be checked at a real port
	t.Name, t.Labels = durableGroup, map[string]string{"release": itoa(release)}
	return t
}

// durableLoad is a group with durable keys, with its clients and its operator. The stores, the shard map's planner and the
// deliverers of alarms are the nodes' own. The proxies and the programs are simulated.
type durableLoad struct {
	w       *World
	history durableHistory
	// requests are those that programs are handling. They may outlast the load.
	requests sync.WaitGroup
	// isOver makes the handlers of alarms succeed, and set no further ones.
	isOver atomic.Bool
	// staleReads is for a planted bug.
	staleReads sync.Map

	mu     sync.Mutex
	owners map[string]*keyOwner // by instance
}

func newDurableLoad(w *World) *durableLoad {
	d := &durableLoad{w: w, owners: map[string]*keyOwner{}}
	w.customize = func(m *machine, _ *config.Config, env *node.Environment) {
		_, epoch := m.process()
		env.AlarmSender = d.plantInSender(keyProxy{d, m, epoch})
		env.InternalPorts = openPorts{m}
	}
	return d
}

func (d *durableLoad) create(ctx context.Context) error {
	if err := d.w.awaitNewestLevel(ctx); err != nil {
		return err
	}
	if err := d.w.proposeUntilApplied(ctx, "setup-durable-template", fsm.PutTemplate{Template: durableTemplate(0)}); err != nil {
		return err
	}

	return d.w.proposeUntilApplied(ctx, "setup-durable", fsm.ApplyDescriptions{
		Groups: []fsm.PutGroup{{Group: groupWithDurableKeys()}},
		Keyspaces: []fsm.PutKeyspace{
			{Keyspace: fsm.Keyspace{Name: durableGroup, Shards: durableShards}},
			{Keyspace: fsm.Keyspace{Name: durableData, Shards: durableShards}},
		},
	})
}

// run returns when the load is over. Requests may still be under way then.
func (d *durableLoad) run(ctx context.Context) {
	defer d.isOver.Store(true)

	var wg sync.WaitGroup
	wg.Go(func() { d.sendRequests(ctx) })
	wg.Go(func() { d.repeat(ctx, 7001, 4*time.Second, d.freezeOwner) })
	wg.Go(func() { d.repeat(ctx, 7002, 12*time.Second, d.changeGroup) })
	wg.Go(func() { d.repeat(ctx, 7003, 12*time.Second, d.reshardMap) })
	wg.Go(func() { d.repeat(ctx, 7004, 12*time.Second, d.reshardData) })
	wg.Wait()
}

func lotName(n int) string { return "lot-" + itoa(n) }

// newestLot is the number of the last key that clients may have used.
func (d *durableLoad) newestLot() int { return int(d.w.history.now()/lotInterval) + lotsInUse - 1 }

// sendRequests waits for no response, so that frozen owners do not slow the clients down.
func (d *durableLoad) sendRequests(ctx context.Context) {
	c := &loadClient{w: d.w, rng: d.w.newRand(7000)}
	for pause(ctx, between(c.rng, time.Millisecond, 80*time.Millisecond)) == nil {
		lot := d.newestLot() - c.rng.IntN(lotsInUse)
		if c.rng.IntN(20) == 0 {
			lot = c.rng.IntN(lot + 1)
		}

		m := c.node()
		if m == nil {
			continue
		}
		_, epoch := m.process()
		d.requests.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, keyTimeout)
			defer cancel()
			_, _ = keyProxy{d, m, epoch}.send(ctx, durablekeys.Delivery{Key: lotName(lot)}) // the history has what the owner did
		})
	}
}

// repeat takes an operator's step through random nodes, with pauses of up to a time. A step may fail under faults.
func (d *durableLoad) repeat(ctx context.Context, purpose uint64, most time.Duration, step func(context.Context, *rand.Rand, *machine) error) {
	c := &loadClient{w: d.w, rng: d.w.newRand(purpose)}
	for pause(ctx, between(c.rng, most/8, most)) == nil {
		m := c.node()
		if m == nil {
			continue
		}

		try, cancel := context.WithTimeout(ctx, opTimeout)
		if err := step(try, c.rng, m); err != nil {
			d.w.log.add("durable", err.Error())
		}
		cancel()
	}
}

func (m *machine) propose(ctx context.Context, command fsm.Command) error {
	c, _ := m.process()
	if c == nil {
		return errCrashed
	}

	m.w.log.add("durable", fmt.Sprintf("%s proposes %s", m.name, command.Name()))
	_, err := c.Propose(ctx, command)
	return err
}

// freezeOwner stops a program in the middle of its requests, and takes its shards away. It goes on when it wakes up.
func (d *durableLoad) freezeOwner(ctx context.Context, rng *rand.Rand, m *machine) error {
	s := m.stateOrEmpty()
	k, exists := s.Keyspaces.Get(durableGroup)
	if !exists {
		return nil
	}

	shards := s.ShardsOf(durableGroup)
	victim := shards[rng.IntN(len(shards))].Owner
	d.owner(victim).freeze(between(rng, 100*time.Millisecond, 3*time.Second))

	release := fsm.ReleaseShards{Keyspace: durableGroup}
	for n, shard := range shards {
		if shard.Owner == victim {
			release.Shards = append(release.Shards, fsm.ReleasedShard{Shard: n, Epoch: shard.Epoch, Generation: k.Generation})
		}
	}
	return m.propose(ctx, release)
}

// changeGroup scales or deploys the group, so that the planner moves shards.
func (d *durableLoad) changeGroup(ctx context.Context, rng *rand.Rand, m *machine) error {
	g := groupWithDurableKeys()
	if rng.IntN(4) > 0 {
		return m.propose(ctx, fsm.SetDesired{Group: g.Name, To: g.MinSize + rng.IntN(g.MaxSize-g.MinSize+1)})
	}

	if err := m.propose(ctx, fsm.PutTemplate{Template: durableTemplate(rng.Int())}); err != nil {
		return err
	}
	return m.propose(ctx, fsm.PutGroup{Group: g, KeepDesired: true})
}

func drawLayout(rng *rand.Rand) fsm.Layout {
	return fsm.Layout{Strategy: fsm.ByHash, Shards: 1 + rng.IntN(2*durableShards)}
}

func (d *durableLoad) reshardMap(ctx context.Context, rng *rand.Rand, m *machine) error {
	k, exists := m.stateOrEmpty().Keyspaces.Get(durableGroup)
	if !exists {
		return nil
	}
	return m.propose(ctx, sharding.BeginReshard(k, drawLayout(rng)))
}

func (d *durableLoad) reshardData(ctx context.Context, rng *rand.Rand, m *machine) (err error) {
	k, exists := m.stateOrEmpty().Keyspaces.Get(durableData)
	s, _ := m.store()
	switch {
	case !exists || s == nil:
	case k.Shards <= durableShards && rng.IntN(2) == 0:
		d.w.log.add("durable", m.name+" splits the data")
		_, err = s.Split(ctx, durableData, 2*k.Shards)
	default:
		d.w.log.add("durable", m.name+" reshards the data")
		_, err = s.BeginReshard(ctx, k, drawLayout(rng))
	}
	return err
}

// notConvergedLayouts reports reshards of durable keys that are under way.
func notConvergedLayouts(s *fsm.State, say func(string, ...any)) {
	for _, k := range s.Keyspaces.All() {
		if k.IsDurable() && k.IsResharding() {
			say("keyspace %s is being resharded", k.Name)
		}
	}
}

// countLayout counts a change of a keyspace's row that gives durable keys another layout.
func (w *World) countLayout(c fsm.Change) {
	old, _ := c.Old().(*fsm.Keyspace)
	now, _ := c.New().(*fsm.Keyspace)
	if old == nil || now == nil || old.Shards == now.Shards {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	switch now.Name {
	case durableGroup:
		w.stats.Durable.MapLayouts++
	case durableData:
		w.stats.Durable.DataLayouts++
	}
}

// finish waits for the last alarms, and reads every key once more, to find lost and late writes.
func (d *durableLoad) finish(ctx context.Context) {
	lots := d.newestLot() + 1
	limit, cancel := context.WithTimeout(ctx, alarmsEndWithin)
	defer cancel()

	// By then, the frozen owners have woken up, and made their last writes.
	_ = pause(limit, 2*longestStall+opTimeout)
	for len(d.keysWithAlarms(ctx)) > 0 && pause(limit, time.Second) == nil {
	}
	if left := d.keysWithAlarms(ctx); len(left) > 0 {
		d.w.violate(alarmsAreDelivered, "%s after the cluster has converged, these are still set: %+v", alarmsEndWithin, left)
	}

	for n := range lots {
		if err := d.w.retry(ctx, func(ctx context.Context, _ *store.Store) error { return d.readAsOwner(ctx, lotName(n)) }); err != nil {
			d.w.violate("keys are served", "%s: %v", lotName(n), err)
			return
		}
	}
	d.history.complete()
}

func (d *durableLoad) keysWithAlarms(ctx context.Context) (keys []durablekeys.Summary) {
	err := d.w.retry(ctx, func(ctx context.Context, s *store.Store) (err error) {
		keys, _, err = s.DurableKeys().List(ctx, durableGroup, "", "", durablekeys.MaxReadValues)
		return err
	})
	if err != nil {
		d.w.violate("keys are served", "they cannot be listed: %v", err)
	}
	return slices.DeleteFunc(keys, func(k durablekeys.Summary) bool { return k.Alarm.ID == 0 })
}

func (d *durableLoad) readAsOwner(ctx context.Context, key string) error {
	c, host := d.w.ownerOf(d.w.committedState(), key)
	if host == nil {
		return fmt.Errorf("%s has no owner", key)
	}

	if o := d.read(ctx, host, c); o.outcome != outcomeOK {
		return fmt.Errorf("the read has failed: %s", o)
	}
	return nil
}

// ownerOf returns the owner of a key in a state, and its machine; nil if there is none.
func (w *World) ownerOf(s *fsm.State, key string) (c durablekeys.Caller, host *machine) {
	shard, _ := entries.ShardOf(s, durableGroup, key)
	c = durablekeys.Caller{Group: durableGroup, Instance: shard.Owner, Address: durablekeys.Address{Key: key, Epoch: shard.Epoch}}

	i, exists := s.Instances.Get(shard.Owner)
	if !exists {
		return c, nil
	}
	for _, m := range w.allMachines() {
		if m.name == i.Node {
			return c, m
		}
	}
	return c, nil
}

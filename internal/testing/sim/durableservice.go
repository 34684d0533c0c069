package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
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

// durableService is a group with durable keys, and its operator. The loads of both protocols use it.
type durableService struct {
	w *World
	// requests are those that are under way. They may outlast the load.
	requests sync.WaitGroup
	// isOver makes the programs succeed, and set no further alarms.
	isOver atomic.Bool
	// wakesAt has, by instance, the time until which its program is frozen.
	wakesAt sync.Map
}

func (d *durableService) template(release int) fsm.Template {
	t := autoTemplates()[1] // without its exec check, a service would be checked at a real port
	t.Name, t.Labels = durableGroup, map[string]string{"release": itoa(release)}
	t.Turns = d.w.opt.Turns
	if t.Turns {
		t.Handles = []string{fsm.HandlesTasks, fsm.HandlesGroups, fsm.HandlesListeners, fsm.HandlesQuestions}
	}
	return t
}

func (d *durableService) create(ctx context.Context) error {
	if err := d.w.awaitNewestLevel(ctx); err != nil {
		return err
	}
	if err := d.w.proposeUntilApplied(ctx, "setup-durable-template", fsm.PutTemplate{Template: d.template(0)}); err != nil {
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

// operate scales, deploys and reshards the group, and freezes its owners, while clients run. It returns when the load is over.
func (d *durableService) operate(ctx context.Context, clients func(context.Context)) {
	defer d.isOver.Store(true)

	var wg sync.WaitGroup
	wg.Go(func() { clients(ctx) })
	wg.Go(func() { d.repeat(ctx, 7001, 4*time.Second, d.freezeOwner) })
	wg.Go(func() { d.repeat(ctx, 7002, 12*time.Second, d.changeGroup) })
	wg.Go(func() { d.repeat(ctx, 7003, 12*time.Second, d.reshardMap) })
	wg.Go(func() { d.repeat(ctx, 7004, 12*time.Second, d.reshardData) })
	wg.Wait()
}

func lotName(n int) string { return "lot-" + itoa(n) }

// newestLot is the number of the last key that clients may have used.
func (d *durableService) newestLot() int { return int(d.w.history.now()/lotInterval) + lotsInUse - 1 }

// drawLot returns the number of a key that is in use, and sometimes that of an older one.
func (d *durableService) drawLot(rng *rand.Rand) int {
	lot := d.newestLot() - rng.IntN(lotsInUse)
	if rng.IntN(20) == 0 {
		return rng.IntN(lot + 1)
	}
	return lot
}

// repeat takes an operator's step through random nodes, with pauses of up to a time. A step may fail under faults.
func (d *durableService) repeat(ctx context.Context, purpose uint64, most time.Duration, step func(context.Context, *rand.Rand, *machine) error) {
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
func (d *durableService) freezeOwner(ctx context.Context, rng *rand.Rand, m *machine) error {
	s := m.stateOrEmpty()
	k, exists := s.Keyspaces.Get(durableGroup)
	if !exists {
		return nil
	}

	shards := s.ShardsOf(durableGroup)
	victim := shards[rng.IntN(len(shards))].Owner
	d.wakesAt.Store(victim, time.Now().Add(between(rng, 100*time.Millisecond, 3*time.Second)))

	release := fsm.ReleaseShards{Keyspace: durableGroup}
	for n, shard := range shards {
		if shard.Owner == victim {
			release.Shards = append(release.Shards, fsm.ReleasedShard{Shard: n, Epoch: shard.Epoch, Generation: k.Generation})
		}
	}
	return m.propose(ctx, release)
}

// frozenFor returns how long the program of an instance stays frozen.
func (d *durableService) frozenFor(instance string) time.Duration {
	wakesAt, isKnown := d.wakesAt.Load(instance)
	if !isKnown {
		return 0
	}
	return max(0, time.Until(wakesAt.(time.Time)))
}

// changeGroup scales or deploys the group, so that the planner moves shards.
func (d *durableService) changeGroup(ctx context.Context, rng *rand.Rand, m *machine) error {
	g := groupWithDurableKeys()
	if rng.IntN(4) > 0 {
		return m.propose(ctx, fsm.SetDesired{Group: g.Name, To: g.MinSize + rng.IntN(g.MaxSize-g.MinSize+1)})
	}

	if err := m.propose(ctx, fsm.PutTemplate{Template: d.template(rng.Int())}); err != nil {
		return err
	}
	return m.propose(ctx, fsm.PutGroup{Group: g, KeepDesired: true})
}

func drawLayout(rng *rand.Rand) fsm.Layout {
	return fsm.Layout{Strategy: fsm.ByHash, Shards: 1 + rng.IntN(2*durableShards)}
}

func (d *durableService) reshardMap(ctx context.Context, rng *rand.Rand, m *machine) error {
	k, exists := m.stateOrEmpty().Keyspaces.Get(durableGroup)
	if !exists {
		return nil
	}
	return m.propose(ctx, sharding.BeginReshard(k, drawLayout(rng)))
}

func (d *durableService) reshardData(ctx context.Context, rng *rand.Rand, m *machine) (err error) {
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

// ownerOf returns the owner of a key in a state, and its machine; nil if there is none.
func (w *World) ownerOf(s *fsm.State, key string) (c durablekeys.Caller, host *machine) {
	shard, _ := entries.ShardOf(s, groupOfKey(key), key)
	c = durablekeys.Caller{Group: groupOfKey(key), Instance: shard.Owner, Key: key, Epoch: shard.Epoch}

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

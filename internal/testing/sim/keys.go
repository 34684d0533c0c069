package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// The load on the data that the nodes keep.
const (
	keyspace       = "data"
	keyspaceShards = 16
	keyClients     = 4 // the last one makes weak reads only
	firstKeyClient = 200
	keysInUse      = 3
	writesPerKey   = 50 // then the clients go on with a fresh one
	// keyTimeout is short, so that a node that is cut off does not hold up all clients.
	keyTimeout = time.Second
)

// createKeyspace makes the keyspace that the clients use.
func (w *World) createKeyspace(ctx context.Context) error {
	if err := w.awaitNewestLevel(ctx); err != nil {
		return err
	}
	return w.proposeUntilApplied(ctx, "setup-keyspace", fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: keyspace, Shards: keyspaceShards}})
}

// awaitNewestLevel waits until a node knows that the cluster accepts every command.
func (w *World) awaitNewestLevel(ctx context.Context) error {
	for knows := false; !knows; { // as the API does; the answer to a request is remembered, also that it came too early
		if err := pause(ctx, 100*time.Millisecond); err != nil {
			return err
		}
		for _, m := range w.liveMachines() {
			c, _ := m.process()
			knows = knows || c != nil && c.State().Level() == fsm.NewestLevel
		}
	}
	return nil
}

// splitShards doubles the number of shards twice during the load.
func (w *World) splitShards(ctx context.Context) {
	rng := w.newRand(2999)
	for shards := 2 * keyspaceShards; shards <= 4*keyspaceShards; shards *= 2 {
		if pause(ctx, w.opt.Load/8+time.Duration(rng.Int64N(int64(w.opt.Load/4)))) != nil {
			return
		}
		for done := false; !done && pause(ctx, 100*time.Millisecond) == nil; {
			live := w.liveMachines()
			if len(live) == 0 {
				continue
			}
			m := live[rng.IntN(len(live))]
			if keys, _ := m.keys(); keys != nil {
				try, cancel := context.WithTimeout(context.Background(), opTimeout)
				_, err := keys.Split(try, keyspace, shards)
				cancel()
				done = err == nil
				w.log.add("fault", fmt.Sprintf("%s splits the shards into %d: %v", m.name, shards, err))
			}
		}
	}
}

// keyChoice chooses the keys that clients use, and new values for them.
type keyChoice struct {
	mu    sync.Mutex
	value [keysInUse]int
}

// pick returns the k-th key in use. For a write it comes with a value that the key never had.
func (c *keyChoice) pick(k int, write bool) (key string, value int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if write {
		c.value[k]++
	}
	return keyName(k, c.value[k]/writesPerKey), c.value[k]
}

func keyName(k, generation int) string { return fmt.Sprintf("key-%d-%d", k, generation) }

// keyClient reads and writes keys at random nodes. Each is a register for the check of its history.
type keyClient struct {
	*loadClient
	revisions map[string]map[int]uint64 // of the values that it has seen, by key
	pause     time.Duration             // between two operations, at most
	timeout   time.Duration
}

func (w *World) newKeyClient(num int) *keyClient {
	num += firstKeyClient // the names of operations are unique
	c := &keyClient{&loadClient{w: w, num: num, rng: w.newRand(3000 + uint64(num))}, map[string]map[int]uint64{}, 150 * time.Millisecond, keyTimeout}
	if c.weakOnly() {
		c.pause, c.timeout = 50*time.Millisecond, 50*time.Millisecond
	}
	return c
}

func (c *keyClient) run(ctx context.Context) {
	for pause(ctx, 5*time.Millisecond+time.Duration(c.rng.Int64N(int64(c.pause)))) == nil {
		if m := c.node(); m != nil {
			c.operate(m)
		}
	}
}

func (c *keyClient) weakOnly() bool { return c.num == firstKeyClient+keyClients-1 }

// operate makes one random operation on a random key.
func (c *keyClient) operate(m *machine) {
	o := c.newOp(m, verbRead)
	o.inStore = true
	k := c.rng.IntN(keysInUse)
	if c.weakOnly() || c.rng.IntN(100) < 40 {
		o.key, _ = c.w.keys.pick(k, false)
		c.do(m, o, nil)
		return
	}
	o.verb = verbPut
	o.key, o.value = c.w.keys.pick(k, true)
	var condition *uint64
	switch n := c.rng.IntN(10); {
	case n == 0:
		o.value = absent // it is deleted
	case n < 5:
		o.verb, o.from = verbCAS, absent
		condition = new(uint64)
		for value, revision := range c.revisions[o.key] {
			if revision > *condition {
				o.from, *condition = value, revision
			}
		}
	}
	c.do(m, o, condition)
}

// do sends an operation to a machine's node, and records its outcome.
func (c *keyClient) do(m *machine, o *op, condition *uint64) {
	keys, epoch := m.keys()
	if keys == nil {
		return
	}
	c.w.history.begin(o)
	defer c.w.history.end(o)
	ctx, cancel := context.WithTimeout(context.Background(), c.timeout)
	defer cancel()
	var v store.Value
	var err error
	age := time.Duration(-1)
	switch {
	case o.verb == verbRead && (c.weakOnly() || c.rng.IntN(3) == 0):
		v, age, err = keys.GetWeak(ctx, keyspace, o.key, time.Duration(c.rng.IntN(8000))*time.Millisecond)
	case o.verb == verbRead:
		v, err = keys.Get(ctx, keyspace, o.key)
	case o.value == absent:
		v, err = keys.Delete(ctx, keyspace, o.key, condition)
	default:
		v, err = keys.Put(ctx, keyspace, o.key, []byte(strconv.Itoa(o.value)), 0, condition)
	}
	o.kind = fsm.KindOf(err)
	switch {
	case !m.sameProcess(epoch):
		o.outcome = outcomeUnknown // a dead process does not answer
	case err != nil:
		o.outcome = outcomeOf(o.kind)
	default:
		o.outcome = outcomeOK
		c.learn(o, v)
		if age >= 0 {
			c.w.history.aged(o, age)
		}
	}
}

// learn records what a read has found, and the revision of a value.
func (c *keyClient) learn(o *op, v store.Value) {
	value := o.value
	if o.verb == verbRead {
		value = absent
		if v.Revision != 0 {
			value, _ = strconv.Atoi(string(v.Value))
		}
		o.read = map[string]int{o.key: value}
	}
	if value == absent {
		return
	}
	if c.revisions[o.key] == nil {
		c.revisions[o.key] = map[int]uint64{}
	}
	c.revisions[o.key][value] = v.Revision
	o.revision = v.Revision
}

// keys returns the running node's keys, or nil, and the epoch of its process.
func (m *machine) keys() (httpapi.Keys, int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.serves() {
		return nil, m.epoch
	}
	if b := m.w.opt.Bug; b == BugCachedKeys || b == BugRepeatedWrites || b == BugAgeless {
		return buggyKeys{m.proc.Keys(), m}, m.epoch
	}
	return m.proc.Keys(), m.epoch
}

// buggyKeys is a node's access to keys with a planted bug.
type buggyKeys struct {
	httpapi.Keys
	m *machine
}

// Get implements [httpapi.Keys]. It answers now and then with what the node has read before.
func (b buggyKeys) Get(ctx context.Context, keyspace, key string) (store.Value, error) {
	if old, has := b.m.keyCache.Load(key); has && b.m.w.opt.Bug == BugCachedKeys && rand.IntN(10) == 0 {
		return old.(store.Value), nil
	}
	v, err := b.Keys.Get(ctx, keyspace, key)
	if err == nil {
		b.m.keyCache.Store(key, v)
	}
	return v, err
}

// GetWeak implements [httpapi.Keys]. It calls everything new.
func (b buggyKeys) GetWeak(ctx context.Context, keyspace, key string, maxStale time.Duration) (store.Value, time.Duration, error) {
	v, age, err := b.Keys.GetWeak(ctx, keyspace, key, maxStale)
	if b.m.w.opt.Bug == BugAgeless {
		age = 0
	}
	return v, age, err
}

// Put implements [httpapi.Keys]. It sends some writes again, as if the answer had been lost.
func (b buggyKeys) Put(ctx context.Context, keyspace, key string, value []byte, ttl time.Duration, condition *uint64) (store.Value, error) {
	v, err := b.Keys.Put(ctx, keyspace, key, value, ttl, condition)
	if err == nil && condition == nil && b.m.w.opt.Bug == BugRepeatedWrites && rand.IntN(10) == 0 {
		time.Sleep(300 * time.Millisecond)
		return b.Keys.Put(ctx, keyspace, key, value, ttl, condition)
	}
	return v, err
}

// notConvergedShards reports shards that are not where they should be.
func (w *World) notConvergedShards(s *fsm.State, say func(string, ...any)) {
	for n, row := range slices.Concat(s.ReplicasOf(keyspace), s.ReplicasOf(multiKeyspace), s.ReplicasOf(durableData), s.ReplicasOf(valueKeyspace)) {
		var nodes []string
		for _, store := range row.InSync {
			nodes = append(nodes, s.NodeWith(store))
		}
		slices.Sort(nodes)
		if want := slices.Sorted(slices.Values(row.Target)); !slices.Equal(nodes, want) || s.NodeWith(row.Leader) != row.Target[0] {
			say("shard %d is on %v and led by %q, it should be on %v", n, nodes, s.NodeWith(row.Leader), row.Target)
		}
	}
}

// finalKeyReads reads every key once more, to find lost writes.
func (w *World) finalKeyReads() {
	live := w.liveMachines()
	c := w.newKeyClient(100)
	c.timeout = opTimeout
	for k, last := range w.keys.value {
		for generation := range last/writesPerKey + 1 {
			o := c.newOp(live[generation%len(live)], verbRead)
			o.inStore, o.key = true, keyName(k, generation)
			c.do(live[generation%len(live)], o, nil)
			if o.outcome != outcomeOK {
				w.violate("keys are served", "%s", o)
			}
		}
	}
}

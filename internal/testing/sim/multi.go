package sim

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// The load on a keyspace to which all replicas take writes.
const (
	multiKeyspace = "carts"
	multiKeys     = 5
	multiClients  = 2
	firstMulti    = 400
	// multiKeysFor is how long the clients write one set of keys.
	multiKeysFor = 2 * time.Second
)

func (w *World) createMulti(ctx context.Context) error {
	return w.proposeUntilApplied(ctx, "setup-multi", fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: multiKeyspace, Shards: keyspaceShards, Replication: fsm.Multi}})
}

// multiKey names the k-th key at a time of the load. Only a key's final value is checked, and a later write hides a lost one.
// The keys therefore change, which gives each period its own final values. The first key stays, so that its writes span whole faults.
func multiKey(k int, elapsed time.Duration) string {
	if k == 0 {
		return "cart-0"
	}
	return fmt.Sprintf("cart-%d-%d", k, elapsed/multiKeysFor)
}

// writeMulti writes and deletes keys at random nodes, also at those that are cut off.
func (w *World) writeMulti(ctx context.Context, num int) {
	c := &loadClient{w: w, num: firstMulti + num, rng: w.newRand(4000 + uint64(num))}
	began := time.Now()
	for n := 0; pause(ctx, 5*time.Millisecond+time.Duration(c.rng.Int64N(int64(100*time.Millisecond)))) == nil; n++ {
		m := c.node()
		if m == nil {
			continue
		}
		keys, epoch := m.keys()
		if keys == nil {
			continue
		}
		key := multiKey(c.rng.IntN(multiKeys), time.Since(began))
		try, cancel := context.WithTimeout(context.Background(), keyTimeout)
		var write MultiWrite
		var v store.Value
		var err error
		if c.rng.IntN(4) == 0 {
			v, err = keys.Delete(try, multiKeyspace, key, nil)
		} else {
			write.Value = strconv.Itoa(c.num*1_000_000 + n)
			v, err = keys.Put(try, multiKeyspace, key, []byte(write.Value), 0, nil)
		}
		if cancel(); err == nil && m.sameProcess(epoch) {
			write.Revision = v.Revision
		}
		w.multiHistory.add(key, write)
	}
}

// notConvergedMulti reports keys that nodes answer differently.
func (w *World) notConvergedMulti(say func(string, ...any)) {
	if !w.opt.Keyspace {
		return
	}
	for _, key := range w.multiHistory.keys() {
		var first *store.Value
		for _, m := range w.remaining() {
			keys, _ := m.keys()
			if keys == nil {
				return // somebody else says so
			}
			ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
			v, err := keys.Get(ctx, multiKeyspace, key)
			if cancel(); err != nil {
				say("%s does not answer for %s: %v", m.name, key, err)
				return // each further key could take as long
			}
			if first == nil {
				first = &v
			} else if first.Revision != v.Revision || string(first.Value) != string(v.Value) {
				say("%s is %s at %d on one node, and %s at %d on %s", key, first.Value, first.Revision, v.Value, v.Revision, m.name)
			}
		}
	}
}

// finalMultiReads checks that the latest writes have won. What only a removed node had may be lost.
func (w *World) finalMultiReads() {
	if len(w.remaining()) < len(w.allMachines()) {
		return
	}
	if !w.multiHistory.hasAck {
		w.violate("liveness", "keyspace %s has taken no write", multiKeyspace)
	}
	for _, key := range w.multiHistory.keys() {
		keys, _ := w.liveMachines()[0].keys()
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		v, err := keys.Get(ctx, multiKeyspace, key)
		cancel()
		if writes := w.multiHistory.byKey[key]; err != nil || !LastWriteWon(writes, v) {
			w.violate("the later write wins", "%s is %q at %d after the writes %+v: %v", key, v.Value, v.Revision, writes, err)
		}
	}
}

package sim

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/store"
)

// The load on a keyspace to which all replicas take writes.
const (
	multiKeyspace = "carts"
	multiKeys     = 5
	multiClients  = 2
	firstMulti    = 400
)

// latest has for each key the latest write that a client was told of.
type latest struct {
	mu    sync.Mutex
	byKey [multiKeys]store.Value
	wrote int
}

func (l *latest) told(k int, v store.Value) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.wrote++; v.Revision > l.byKey[k].Revision {
		l.byKey[k] = v
	}
}

func (w *World) createMulti(ctx context.Context) error {
	return w.proposeUntilApplied(ctx, "setup-multi", fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: multiKeyspace, Shards: keyspaceShards, Replication: fsm.Multi}})
}

func multiKey(k int) string { return fmt.Sprint("cart-", k) }

// writeMulti writes and deletes keys at random nodes, also at those that are cut off.
func (w *World) writeMulti(ctx context.Context, num int) {
	c := &loadClient{w: w, num: firstMulti + num, rng: w.newRand(4000 + uint64(num))}
	for n := 0; pause(ctx, 5*time.Millisecond+time.Duration(c.rng.Int64N(int64(100*time.Millisecond)))) == nil; n++ {
		m := c.node()
		if m == nil {
			continue
		}
		keys, epoch := m.keys()
		if keys == nil {
			continue
		}
		k := c.rng.IntN(multiKeys)
		try, cancel := context.WithTimeout(context.Background(), keyTimeout)
		var v store.Value
		var err error
		if c.rng.IntN(4) == 0 {
			v, err = keys.Delete(try, multiKeyspace, multiKey(k), nil)
			v.Value = nil
		} else {
			v, err = keys.Put(try, multiKeyspace, multiKey(k), []byte(strconv.Itoa(c.num*1_000_000+n)), 0, nil)
		}
		if cancel(); err == nil && m.sameProcess(epoch) {
			w.latest.told(k, v)
		}
	}
}

// notConvergedMulti reports keys that nodes answer differently.
func (w *World) notConvergedMulti(say func(string, ...any)) {
	if !w.opt.Keyspace {
		return
	}
	for k := range multiKeys {
		var first *store.Value
		for _, m := range w.remaining() {
			keys, _ := m.keys()
			if keys == nil {
				return // somebody else says so
			}
			ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
			v, err := keys.Get(ctx, multiKeyspace, multiKey(k))
			if cancel(); err != nil {
				say("%s does not answer for %s: %v", m.name, multiKey(k), err)
				continue
			}
			if first == nil {
				first = &v
			} else if first.Revision != v.Revision || string(first.Value) != string(v.Value) {
				say("%s is %s at %d on one node, and %s at %d on %s", multiKey(k), first.Value, first.Revision, v.Value, v.Revision, m.name)
			}
		}
	}
}

// finalMultiReads checks that the latest writes have won. What only a removed node had may be lost.
func (w *World) finalMultiReads() {
	if len(w.remaining()) < len(w.allMachines()) {
		return
	}
	if w.latest.wrote == 0 {
		w.violate("liveness", "keyspace %s has taken no write", multiKeyspace)
	}
	for k, want := range w.latest.byKey {
		keys, _ := w.liveMachines()[0].keys()
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		v, err := keys.Get(ctx, multiKeyspace, multiKey(k))
		cancel()
		if deleted := want.Value == nil; err != nil || v.Revision < want.Revision && !(deleted && v.Revision == 0) {
			w.violate("the later write wins", "%s is %q at %d, and %q was acknowledged at %d: %v", multiKey(k), v.Value, v.Revision, want.Value, want.Revision, err)
		}
	}
}

package sim

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

const (
	valuesSurvive = "values come back byte for byte"

	// Each shard of valueKeyspace has about 400 KiB, so that a copy or a rewrite has several pieces.
	valueKeyspace = "values"
	valueShards   = 2
	longestValue  = 32 << 10

	valueClients  = 3
	keysPerClient = 16
	// Only a client's first busyKeys are written again, so that no later write hides the loss of the others.
	busyKeys = 4
)

// valueLedger has what the clients of large values were told. Each client has keys of its own.
type valueLedger struct {
	w    *World
	keys [valueClients][]*valueKey
}

// valueKey knows the writes of one key by their numbers. The number 0 stands for a deletion.
type valueKey struct {
	name                 string
	newest, acknowledged int
	// unknown has the writes without a response, which may take effect at any time.
	unknown []int
}

func newValueLedger(w *World) *valueLedger {
	l := &valueLedger{w: w}
	for client := range l.keys {
		for n := range keysPerClient {
			l.keys[client] = append(l.keys[client], &valueKey{name: fmt.Sprintf("value-%d-%d", n, client), newest: 1, acknowledged: 1})
		}
	}
	return l
}

// value returns the value of a write. It is never empty, and differs from that of every other write.
func (k *valueKey) value(write int) []byte {
	word := fmt.Appendf(nil, "%s#%d ", k.name, write)
	var seed [32]byte
	copy(seed[:], word)
	return bytes.Repeat(word, 1+rand.New(rand.NewChaCha8(seed)).IntN(longestValue/len(word)))
}

func (k *valueKey) allows(v store.Value) bool {
	return slices.ContainsFunc(append([]int{k.acknowledged}, k.unknown...), func(write int) bool {
		if write == 0 {
			return v.Revision == 0
		}
		return bytes.Equal(v.Value, k.value(write))
	})
}

// create makes the keyspace, writes each key once, and waits until all shards have their replicas.
func (l *valueLedger) create(ctx context.Context) error {
	if err := l.w.awaitNewestLevel(ctx); err != nil {
		return err
	}
	k := fsm.Keyspace{Name: valueKeyspace, Shards: valueShards, Replicas: 3}
	if err := l.w.proposeUntilApplied(ctx, "setup-values", fsm.PutKeyspace{Keyspace: k}); err != nil {
		return err
	}

	for _, k := range slices.Concat(l.keys[:]...) {
		err := l.w.retry(ctx, func(ctx context.Context, s *store.Store) error {
			_, err := s.Put(ctx, valueKeyspace, k.name, k.value(1), 0, new(uint64))
			if fsm.KindOf(err) == fsm.StaleRevision { // an earlier attempt has written it
				return nil
			}
			return err
		})
		if err != nil {
			return err
		}
	}

	for isSettled := false; !isSettled; {
		if err := pause(ctx, convergeEvery); err != nil {
			return err
		}
		isSettled = true
		l.w.notConvergedShards(l.w.committedState(), func(string, ...any) { isSettled = false })
	}
	return nil
}

// run reads and writes until ctx ends.
func (l *valueLedger) run(ctx context.Context, purpose uint64) {
	var wg sync.WaitGroup
	for client, keys := range l.keys {
		wg.Go(func() {
			rng := l.w.newRand(purpose + uint64(client))
			for pause(ctx, between(rng, time.Millisecond, 150*time.Millisecond)) == nil {
				machines := l.w.allMachines()
				m := machines[rng.IntN(len(machines))]
				if rng.IntN(2) == 0 {
					l.read(m, keys[rng.IntN(len(keys))])
				} else {
					l.write(m, keys[rng.IntN(busyKeys)], rng.IntN(10) == 0)
				}
			}
		})
	}
	wg.Wait()
}

func (l *valueLedger) write(m *machine, k *valueKey, deletes bool) {
	s, epoch := m.store()
	if s == nil {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), keyTimeout)
	defer cancel()
	var write int
	var err error
	if deletes {
		_, err = s.Delete(ctx, valueKeyspace, k.name, nil)
	} else {
		k.newest++
		write = k.newest
		_, err = s.Put(ctx, valueKeyspace, k.name, k.value(write), 0, nil)
	}

	if err == nil && m.sameProcess(epoch) {
		k.acknowledged = write
	} else {
		k.unknown = append(k.unknown, write)
	}
}

// read may fail. It waits long enough for a store to give up on its own disk.
func (l *valueLedger) read(m *machine, k *valueKey) {
	s, epoch := m.store()
	if s == nil {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
	defer cancel()
	if v, err := s.Get(ctx, valueKeyspace, k.name); err == nil && m.sameProcess(epoch) {
		l.check(m, k, v)
	}
}

// verify reads each key weakly at each machine, which takes it from that machine's own replica.
func (l *valueLedger) verify(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	for _, m := range l.w.liveMachines() {
		s, _ := m.store()
		for _, k := range slices.Concat(l.keys[:]...) {
			v, _, err := s.GetWeak(ctx, valueKeyspace, k.name, time.Second)
			if err != nil {
				l.w.violate("keys are served", "%s at %s: %v", k.name, m.name, err)
				return
			}
			l.check(m, k, v)
		}
	}
}

func (l *valueLedger) check(m *machine, k *valueKey, v store.Value) {
	if !k.allows(v) {
		l.w.violate(valuesSurvive, "%s returns %d bytes (%.24q) of revision %d for %s, which should have write %d or one of %v",
			m.name, len(v.Value), v.Value, v.Revision, k.name, k.acknowledged, k.unknown)
	}
}

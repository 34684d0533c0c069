package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
)

// revertLedger has what clients were told during a [Revert].
type revertLedger struct {
	w *World

	mu sync.Mutex
	// templates has the index at which each template was created.
	templates map[string]uint64
	// allowed has the values that each key may have: the last one that was acknowledged on two disks, and all later ones. "" is none.
	allowed map[ledgerKey][]string
}

type ledgerKey struct{ keyspace, key string }

func newRevertLedger(w *World) *revertLedger {
	return &revertLedger{w: w, templates: map[string]uint64{}, allowed: map[ledgerKey][]string{}}
}

// write changes the state and keys until stop is called. All names begin with the phase, so no later phase hides a loss.
func (l *revertLedger) write(ctx context.Context, phase string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	repeat := func(purpose uint64, most time.Duration, do func(m *machine, rng *rand.Rand, n int)) {
		wg.Go(func() {
			rng := l.w.newRand(purpose)
			for n := 0; pause(ctx, time.Duration(rng.Int64N(int64(most)))) == nil; n++ {
				do(l.w.machines[rng.IntN(len(l.w.machines))], rng, n)
			}
		})
	}

	repeat(7300, time.Second, func(m *machine, _ *rand.Rand, n int) { l.createTemplate(m, fmt.Sprintf("%s-%d", phase, n)) })
	for writer, name := range []string{keyspace, keyspace, laterKeyspace} {
		repeat(7301+uint64(writer), 100*time.Millisecond, func(m *machine, rng *rand.Rand, n int) {
			value := fmt.Sprint(n)
			if rng.IntN(8) == 0 {
				value = ""
			}
			l.writeKey(m, ledgerKey{name, fmt.Sprintf("%s-%d-%d", phase, writer, rng.IntN(keysPerWriter))}, value)
		})
	}

	return func() {
		cancel()
		wg.Wait()
	}
}

func (l *revertLedger) createTemplate(m *machine, name string) {
	c, epoch := m.process()
	if c == nil {
		return
	}

	ctx, cancel := context.WithTimeout(fsm.WithActor(context.Background(), "user"), keyTimeout)
	defer cancel()
	result, err := c.Propose(ctx, fsm.PutTemplate{Template: fsm.Template{Name: name, Driver: driverName, Command: fsm.SampleCommand}})
	if err != nil || !m.sameProcess(epoch) {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.templates[name] = result.Index
}

func (l *revertLedger) writeKey(m *machine, k ledgerKey, value string) {
	keys, epoch := m.keys()
	if keys == nil || !l.w.newestState().Keyspaces.Has(k.keyspace) {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), keyTimeout)
	defer cancel()
	var err error
	if value == "" {
		_, err = keys.Delete(ctx, k.keyspace, k.key, nil)
	} else {
		_, err = keys.Put(ctx, k.keyspace, k.key, []byte(value), 0, nil)
	}
	isSafe := err == nil && m.sameProcess(epoch) && l.isOnTwoDisks(k)

	l.mu.Lock()
	defer l.mu.Unlock()
	if _, has := l.allowed[k]; !has {
		l.allowed[k] = []string{""}
	}
	if isSafe {
		l.allowed[k] = nil
	}
	l.allowed[k] = append(l.allowed[k], value)
}

// isOnTwoDisks reports whether every running node has two stores in sync for a key that was just written.
func (l *revertLedger) isOnTwoDisks(key ledgerKey) bool {
	for _, m := range l.w.machines {
		c, _ := m.process()
		if c == nil {
			continue
		}

		s := c.State()
		k, exists := s.Keyspaces.Get(key.keyspace)
		if !exists {
			continue
		}
		shard, err := sharding.ShardOf(k, key.key)
		if row, _ := s.ReplicasAt(k.Name, shard); err != nil || len(row.InSync) < 2 {
			return false
		}
	}
	return true
}

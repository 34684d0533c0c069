package sim

import (
	"context"
	"fmt"
	"time"
)

// keyLedger writes keys once each, all over the keyspace, and reads those that were acknowledged at the end of the run.
type keyLedger struct {
	w     *World
	acked []string // each key is its own value
}

// write writes keys at random nodes until ctx ends.
func (l *keyLedger) write(ctx context.Context) {
	client := &loadClient{w: l.w, rng: l.w.newRand(4004)}
	for n := 0; pause(ctx, 100*time.Millisecond) == nil; n++ {
		key := fmt.Sprintf("ledger-%d", n)
		if m := client.node(); m != nil && putOnce(m, key) {
			l.acked = append(l.acked, key)
		}
	}
}

// putOnce reports whether a machine's node has acknowledged a key.
func putOnce(m *machine, key string) bool {
	keys, epoch := m.keys()
	if keys == nil {
		return false
	}

	ctx, cancel := context.WithTimeout(context.Background(), keyTimeout)
	defer cancel()
	_, err := keys.Put(ctx, keyspace, key, []byte(key), 0, nil)
	return err == nil && m.sameProcess(epoch)
}

// verify reads the acknowledged keys up to the first one that is lost, and returns how many it has found.
func (l *keyLedger) verify(ctx context.Context) int {
	for found, key := range l.acked {
		if value, err := l.read(ctx, key); value != key {
			l.w.violate("no key lost", "%s was acknowledged, and is %q: %v", key, value, err)
			return found
		}
	}
	return len(l.acked)
}

// read reads a key at the first machine. It repeats a read that fails, as it may just after a fault.
func (l *keyLedger) read(ctx context.Context, key string) (string, error) {
	keys, _ := l.w.allMachines()[0].keys()
	if keys == nil {
		return "", errCrashed
	}

	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		v, err := keys.Get(ctx, keyspace, key)
		if err == nil || pause(ctx, time.Second) != nil {
			return string(v.Value), err
		}
	}
}

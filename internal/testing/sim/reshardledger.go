package sim

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

const (
	ledgerKeys = 104
	// The large values share a shard in every layout, and are more than one page of a pull.
	largeKeys, largeValue = 8, 48 << 10
	ledgerTTL             = 24 * time.Hour
	ledgerEvery           = 400 * time.Millisecond
	// ledgerHurry is enough for one round of writes without faults.
	ledgerHurry = 15 * time.Millisecond
)

// reshardLedger is the only writer of some keys, and so knows exactly what the keyspace must have. The clients of the
// registers overwrite a key so often that they would hide most losses; here a key rests for many reshards.
type reshardLedger struct {
	w    *World
	wake chan struct{}

	turn    chan struct{} // whoever has put a value in it may use the fields below
	rng     *rand.Rand
	created int
	values  map[string]ledgerValue
	// uncertain has the keys with a write whose outcome is unknown. They are not used again.
	uncertain map[string]bool
}

type ledgerValue struct {
	store.Value
	generation uint64 // of the layout, once the write was acknowledged
}

func newReshardLedger(w *World) *reshardLedger {
	return &reshardLedger{
		w: w, wake: make(chan struct{}, 1), turn: make(chan struct{}, 1), rng: w.newRand(6003),
		values: map[string]ledgerValue{}, uncertain: map[string]bool{},
	}
}

func (l *reshardLedger) lock() (release func()) {
	l.turn <- struct{}{}
	return func() { <-l.turn }
}

// newKey returns keys that begin with each letter in turn. Only the ledger's keys have a slash.
func (l *reshardLedger) newKey() string {
	l.created++
	return fmt.Sprintf("%c/%d", 'a'+l.created%26, l.created)
}

// fill writes the first keys.
func (l *reshardLedger) fill(ctx context.Context) error {
	defer l.lock()()

	for n := range largeKeys {
		l.write(ctx, fmt.Sprintf("g/{large}%d", n), bytes.Repeat([]byte{byte('0' + n)}, largeValue))
	}
	for range ledgerKeys {
		l.write(ctx, l.newKey(), []byte("first"))
	}

	if len(l.values) < largeKeys+ledgerKeys {
		return fmt.Errorf("only %d keys were written", len(l.values))
	}
	return nil
}

// run deletes one key, changes one and creates one in each round, until ctx ends.
func (l *reshardLedger) run(ctx context.Context) {
	for round := 0; ; round++ {
		select {
		case <-l.wake:
		case <-time.After(ledgerEvery):
		case <-ctx.Done():
			return
		}
		l.change([]byte(fmt.Sprint("round ", round)))
	}
}

// hurry begins a round, and gives it time.
func (l *reshardLedger) hurry() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
	time.Sleep(ledgerHurry)
}

func (l *reshardLedger) change(value []byte) {
	defer l.lock()()
	ctx := context.Background() // the end of the load must not leave a write under way

	isLarge := func(key string) bool { return len(l.values[key].Value.Value) == largeValue }
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(l.values)), isLarge)
	if len(keys) >= ledgerKeys {
		picks := l.rng.Perm(len(keys))
		l.write(ctx, keys[picks[0]], nil)
		l.write(ctx, keys[picks[1]], value)
	}
	l.write(ctx, l.newKey(), value)
}

// write sets a key, or deletes it for a nil value, on the condition that it has the revision that the ledger knows.
func (l *reshardLedger) write(ctx context.Context, key string, value []byte) {
	machines := l.w.allMachines()
	m := machines[l.rng.IntN(len(machines))]
	s, epoch := m.store()
	if s == nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, keyTimeout)
	defer cancel()
	old, existed := l.values[key]
	isOldRevision := existed && old.generation != l.generation()

	var written store.Value
	var err error
	if value == nil {
		_, err = s.Delete(ctx, keyspace, key, &old.Revision)
	} else {
		written, err = s.Put(ctx, keyspace, key, value, ledgerTTL*time.Duration(l.rng.IntN(2)), &old.Revision)
	}

	switch outcome := outcomeOf(fsm.KindOf(err)); {
	case !m.sameProcess(epoch), err != nil && outcome == outcomeUnknown:
		delete(l.values, key)
		l.uncertain[key] = true
	case outcome == outcomeRefused:
		l.w.violate("keys keep their revisions", "%s has revision %d, and a write on that condition is refused: %v", key, old.Revision, err)
	case err == nil && value == nil:
		delete(l.values, key)
	case err == nil:
		l.record(key, value, written)
	}

	if err == nil && isOldRevision {
		l.w.countReshards(ReshardStats{OldRevisions: 1})
	}
}

func (l *reshardLedger) record(key string, value []byte, written store.Value) {
	if old := l.values[key]; written.Revision <= old.Revision {
		l.w.violate("revisions rise", "%s had revision %d, and is written with %d", key, old.Revision, written.Revision)
	}

	written.Value = value
	l.values[key] = ledgerValue{written, l.generation()}
}

func (l *reshardLedger) generation() uint64 {
	k, _ := l.w.checker.state().Keyspaces.Get(keyspace)
	return k.Generation
}

// verify lists the keyspace, and compares it with the ledger.
func (l *reshardLedger) verify(ctx context.Context) error {
	defer l.lock()()

	var found map[string]store.Value
	err := l.w.retry(ctx, func(ctx context.Context, s *store.Store) (err error) {
		found, err = l.list(ctx, s)
		return err
	})
	if err != nil {
		return fmt.Errorf("the keys cannot be listed: %w", err)
	}

	for _, key := range slices.Sorted(maps.Keys(l.values)) {
		l.compare(key, l.values[key].Value, found[key])
		delete(found, key)
	}
	for key, v := range found {
		l.w.violate("deleted keys stay deleted", "%s is there with revision %d", key, v.Revision)
	}
	return nil
}

// list returns the keys of the ledger that a keyspace has, without the uncertain ones.
func (l *reshardLedger) list(ctx context.Context, s *store.Store) (map[string]store.Value, error) {
	found := map[string]store.Value{}

	for after := ""; ; {
		page, hasMore, err := s.List(ctx, keyspace, "", after, 1000)
		for _, v := range page {
			after = v.Key
			if strings.Contains(v.Key, "/") && !l.uncertain[v.Key] {
				found[v.Key] = v
			}
		}

		if err != nil || !hasMore {
			return found, err
		}
	}
}

func (l *reshardLedger) compare(key string, want, got store.Value) {
	switch {
	case got.Revision == 0 || !bytes.Equal(got.Value, want.Value):
		l.w.violate("keys keep their values", "%s was written as %.20q, and is %.20q with revision %d", key, want.Value, got.Value, got.Revision)
	case got.Revision != want.Revision:
		l.w.violate("keys keep their revisions", "%s was written with revision %d, and has %d", key, want.Revision, got.Revision)
	case !got.Expires.Equal(want.Expires):
		l.w.violate("keys keep their expiry", "%s was to expire at %s, and does at %s", key, want.Expires, got.Expires)
	}
}

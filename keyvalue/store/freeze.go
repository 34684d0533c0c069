package store

import (
	"cmp"
	"context"
	"runtime"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// Frozen is what a shard had at one moment. Reading it stops nobody, however long that takes. One goroutine may use it at a time.
type Frozen struct {
	Shard int
	table *frozenTable
	now   int64
	// hook is set if it has the entries of durable keys.
	hook hook
	err  error
}

// Err returns why a scan has ended early: a value of a durable key could not be read from the disk. Later scans yield nothing.
func (f *Frozen) Err() error { return f.err }

// Close lets the store delete the old files that have the values. Without it, that waits for the garbage collector.
func (f *Frozen) Close() { f.table.release() }

// Scan yields the values from a key on, in the order of the keys. Check [Frozen.Err] afterwards.
func (f *Frozen) Scan(from string, yield func(*Entry) bool) {
	f.scanItems(from, "", func(i item) bool { return f.pass(i, yield) })
}

func (f *Frozen) scanItems(from, prefix string, yield func(item) bool) {
	defer runtime.KeepAlive(f)
	f.table.Ascend(from, func(i item) bool {
		return f.err == nil && strings.HasPrefix(i.Key, prefix) && (!i.IsLive(f.now) || yield(i))
	})
}

// pass yields an item with its value.
func (f *Frozen) pass(i item, yield func(*Entry) bool) bool {
	loaded, err := f.table.load(context.Background(), i) // each read has a timeout
	if err != nil {
		f.err = err
		return false
	}
	return yield(loaded[0])
}

// ScanPrefix yields the values whose keys have a prefix, in no certain order. Of a durable key it yields only the present
// values, under the names that they would have if the key had never been replaced. Check [Frozen.Err] afterwards.
func (f *Frozen) ScanPrefix(prefix string, yield func(*Entry) bool) {
	if f.hook == nil {
		f.scanItems(prefix, prefix, func(i item) bool { return f.pass(i, yield) })
		return
	}

	current, goesOn := f.hook.currentNames(f.get), true
	for _, stored := range current.Prefixes(prefix) {
		f.scanItems(stored, stored, func(i item) bool {
			name := current.NameOf(i.Key)
			if goesOn && name != "" && strings.HasPrefix(name, prefix) {
				goesOn = f.pass(i, func(e *Entry) bool {
					e.Key = name
					return yield(e)
				})
			}
			return goesOn
		})
	}
}

// get returns the value of a head, or "".
func (f *Frozen) get(key string) (value string) {
	f.scanItems(key, key, func(i item) bool {
		if i.Key == key {
			value = residentValue(i)
		}
		return false
	})
	return value
}

// Freeze returns shards that this store leads, each with all that was acknowledged before the call. In the place of one that
// it does not lead is nil; a state that has the index behind may say who does. The shards' numbers count as long as the
// keyspace's layout has that generation and is divided into so many: after that they mean other keys, and nil is returned.
func (s *Store) Freeze(ctx context.Context, keyspace, generation uint64, divided int, shards ...int) (list []*Frozen, behind uint64, err error) {
	list, behind, err = s.freeze(ctx, keyspace, generation, divided, shards...)
	for _, f := range list {
		if f != nil && f.table.Oldest() != 0 {
			runtime.AddCleanup(f, func(release func()) { release() }, f.table.release)
		}
	}
	return list, behind, err
}

// freeze is [Store.Freeze] for a caller that closes all shards.
func (s *Store) freeze(ctx context.Context, keyspace, generation uint64, divided int, shards ...int) (list []*Frozen, behind uint64, err error) {
	list = make([]*Frozen, len(shards))
	e := s.engine.Load()
	if e == nil {
		return list, 0, nil
	}
	wait, cancel := context.WithTimeout(ctx, readAttempt)
	defer cancel()
	now := e.cluster.Now().UnixMilli()
	answers, claims := make([]reply, len(shards)), []claim(nil)
	k := keyspaceWithID(e.seen.Load(), keyspace)
	if k == nil {
		return list, e.behind().behind, nil
	}
	for i, n := range shards {
		one := e.shard(replica.IDOf(k, n))
		if one == nil || !one.lockAsLeader(wait) {
			answers[i] = e.behind()
			continue
		}
		if one.keyspace.Generation != generation || one.keyspace.Shards != divided || one.number != n || one.isStaged() {
			answers[i] = e.behind()
		} else {
			list[i] = &Frozen{Shard: n, table: new(e.freeze(one, one.Freeze())), now: now}
			if k.IsDurable() {
				list[i].hook = e.hook
			}
			c := one.claim()
			c.answer = &answers[i]
			claims = append(claims, c)
		}
		one.mu.Unlock()
	}
	e.confirm(ctx, claims)
	for _, a := range answers {
		err = cmp.Or(err, a.err)
	}
	for i, a := range answers {
		if list[i] != nil && (a.behind != 0 || err != nil) {
			list[i].Close()
			list[i] = nil
		}
		behind = max(behind, a.behind)
	}
	if err != nil {
		return nil, 0, err
	}
	return list, behind, nil
}

// AwaitLeaders returns when the cluster's state may say something else about who leads than st does, and false when ctx
// has ended. behind is what [Store.Freeze] has returned at another node.
func (s *Store) AwaitLeaders(ctx context.Context, st *fsm.State, behind uint64) bool {
	return s.again(ctx, st, behind)
}

// keyspaceWithID returns nil if the state has no such keyspace.
func keyspaceWithID(st *fsm.State, id uint64) *fsm.Keyspace {
	for _, k := range st.Keyspaces.All() {
		if k.ID == id && id != 0 {
			return k
		}
	}
	return nil
}

package store

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding/aside"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	reviewEvery = time.Second
	// keepFaults is how long a fault that is over is still reported.
	keepFaults = 24 * time.Hour
	// maxLoggedShards bounds a line of the log.
	maxLoggedShards = 32
)

// FaultKind says what is wrong with a replica.
type FaultKind string

// The kinds of [Fault].
const (
	// FaultLostWrites: the disk had lost committed writes, which the leader has sent again.
	FaultLostWrites FaultKind = "lost_writes"
	// FaultWaiting: the replica should lead, and waits for another one to compare itself with.
	FaultWaiting FaultKind = "waiting"
	// FaultUnchecked: the replica leads, or has led, although no other one has responded.
	FaultUnchecked FaultKind = "unchecked"
	// FaultSetAside: the replica may have writes that its leader lacks, or is of a history that the cluster has lost. See [Config.SetAside].
	FaultSetAside FaultKind = "set_aside"
	// FaultDiffers: the replica has other values than its leader, or than another replica of a multi keyspace.
	FaultDiffers FaultKind = "differs"
	// FaultBadValue: the disk has not returned a value that stays in the log. The store writes its files again.
	FaultBadValue FaultKind = "bad_value"
	// FaultLostValue: neither has another replica, so requests for the value's key fail.
	FaultLostValue FaultKind = "lost_value"
)

var faultMessages = map[FaultKind]string{
	FaultLostWrites: "the disk has lost writes that it had synced; copying them from other replicas",
	FaultWaiting:    "shards are waiting for another replica, to check that this disk has all their writes",
	FaultUnchecked:  "no other replica has responded; serving shards without checking that this disk has all their writes",
	FaultSetAside:   "replicas may have writes that their leader lacks; their keys were saved to files",
	FaultDiffers:    "replicas have other values than those on another node",
	FaultBadValue:   "the disk has not returned stored values; fetching them from other replicas, and writing the store's files again",
	FaultLostValue:  "no replica can read stored values; their keys fail until a replica returns, or they are deleted or replaced",
}

// Fault names the replicas on this node that have one kind of fault in a keyspace.
type Fault struct {
	Kind     FaultKind
	Keyspace string
	Shards   []int // ascending
	// Leaders are the nodes that lead those shards, sorted. Only [FaultDiffers] has them.
	Leaders []string
	// Peers takes the place of Leaders in a multi keyspace: the nodes whose replicas have other values.
	Peers []string
	// Keys are the durable keys with a [FaultLostValue], sorted.
	Keys []string
}

// faultyShard is one replica with one fault.
type faultyShard struct {
	kind     FaultKind
	keyspace string
	shard    int
	leader   string // the other side of a difference
	peer     string // the same in a multi keyspace
	key      string // that has a lost value
}

// faultLedger remembers the faults of replicas, also when the store is opened again.
type faultLedger struct {
	mu sync.Mutex
	// until is when each fault is no longer reported; the zero time for one that lasts.
	until  map[faultyShard]time.Time
	totals map[FaultKind]int
}

// update takes the faults that last and those that have just occurred, and returns the new ones.
func (l *faultLedger) update(lasting, occurred []faultyShard, now time.Time) (news []faultyShard) {
	l.mu.Lock()
	defer l.mu.Unlock()

	next := map[faultyShard]time.Time{}
	for _, f := range lasting {
		next[f] = time.Time{}
	}
	for f, until := range l.until {
		if until.After(now) {
			next[f] = until
		}
	}
	for _, f := range occurred {
		next[f] = now.Add(keepFaults)
	}

	if l.totals == nil {
		l.totals = map[FaultKind]int{}
	}
	for f := range next {
		if _, isKnown := l.until[f]; !isKnown {
			news = append(news, f)
			l.totals[f.kind]++
		}
	}
	l.until = next
	return news
}

// Faults returns the faults of this node's replicas: those that last, and those of the last day.
func (s *Store) Faults() []Fault {
	s.faults.mu.Lock()
	defer s.faults.mu.Unlock()
	return groupFaults(slices.Collect(maps.Keys(s.faults.until)))
}

// FaultTotals returns, for every kind of fault, in how many replicas this process has found it.
func (s *Store) FaultTotals() map[FaultKind]int {
	s.faults.mu.Lock()
	defer s.faults.mu.Unlock()

	totals := map[FaultKind]int{}
	for kind := range faultMessages {
		totals[kind] = s.faults.totals[kind]
	}
	return totals
}

func groupFaults(list []faultyShard) (groups []Fault) {
	slices.SortFunc(list, func(a, b faultyShard) int {
		return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(a.keyspace, b.keyspace), cmp.Compare(a.shard, b.shard))
	})

	for n, f := range list {
		if n == 0 || f.kind != list[n-1].kind || f.keyspace != list[n-1].keyspace {
			groups = append(groups, Fault{Kind: f.kind, Keyspace: f.keyspace})
		}
		last := &groups[len(groups)-1]
		last.Shards = slices.Compact(append(last.Shards, f.shard))
		last.Leaders = withNode(last.Leaders, f.leader)
		last.Peers = withNode(last.Peers, f.peer)
		last.Keys = withNode(last.Keys, f.key)
	}
	return groups
}

// withNode adds a name to a sorted list, unless it is empty or there already.
func withNode(list []string, name string) []string {
	if at, isListed := slices.BinarySearch(list, name); !isListed && name != "" {
		return slices.Insert(list, at, name)
	}
	return list
}

// passedOver is a replica that must be set aside.
type passedOver struct {
	faultyShard
	replica *shard
	values  replica.Frozen
	table   frozenTable
	origin  aside.Origin
}

// review reports the faults of replicas, and has them note their commit numbers, until ctx ends.
func (e *engine) review(ctx context.Context) {
	var waited map[*shard]bool // a wait is a fault from its second review on
	for async.Sleep(ctx, reviewEvery) {
		lasting, occurred := e.valueFaults()
		var toSave []passedOver
		waiting := map[*shard]bool{}
		e.each(func(s *shard) {
			if s.keyspace == nil {
				return
			}
			if s.multi != nil {
				lasts, isNew := e.multiFaults(s)
				lasting, occurred = append(lasting, lasts...), append(occurred, isNew...)
				return
			}
			s.NoteCommitted()

			named := func(kind FaultKind) faultyShard {
				return faultyShard{kind: kind, keyspace: s.keyspace.Name, shard: s.number}
			}
			events := s.TakeEvents()
			if events.LostWrites {
				occurred = append(occurred, named(FaultLostWrites))
			}
			if events.Leaped {
				occurred = append(occurred, named(FaultUnchecked))
			}
			if values, isDue := s.ToSetAside(); isDue && s.keyspace.InMemory { // its values never reach a disk
				s.WasSetAside(values)
			} else if isDue {
				toSave = append(toSave, passedOver{named(FaultSetAside), s, values, e.freeze(s, values), s.locate(values.Origin())})
			}

			switch {
			case s.IsProvisional():
				lasting = append(lasting, named(FaultUnchecked))
			case s.AwaitsCheck():
				waiting[s] = true
				if waited[s] {
					lasting = append(lasting, named(FaultWaiting))
				}
			case s.Differs():
				differs := named(FaultDiffers)
				differs.leader = e.seen.Load().NodeWith(s.Row().Leader)
				lasting = append(lasting, differs)
			}
		})
		waited = waiting

		occurred = append(occurred, e.save(ctx, toSave)...)
		for _, f := range groupFaults(e.faults.update(lasting, occurred, time.Now())) {
			e.log.Warn(faultMessages[f.Kind], "keyspace", f.Keyspace, "count", len(f.Shards), "shards", f.Shards[:min(len(f.Shards), maxLoggedShards)])
		}
	}
}

// save sets replicas aside, and returns those for which that has worked. The others keep their data.
func (e *engine) save(ctx context.Context, list []passedOver) (saved []faultyShard) {
	for _, p := range list {
		defer p.table.release()
	}

	for _, p := range list {
		if e.setAside != nil {
			if err := e.saveIfItFits(ctx, p); err != nil {
				e.log.Error("cannot save a replica that may have more than its leader; it accepts no writes until it is saved",
					"keyspace", p.keyspace, "shard", p.shard, "error", err)
				continue
			}
		}

		p.replica.mu.Lock()
		p.replica.WasSetAside(p.values)
		p.replica.mu.Unlock()
		saved = append(saved, p.faultyShard)
	}
	return saved
}

func (e *engine) saveIfItFits(ctx context.Context, p passedOver) error {
	if err := e.space.checkSpaceToSave(int64(p.replica.copyBytes())); err != nil {
		return err
	}
	return p.table.save(ctx, p.origin)
}

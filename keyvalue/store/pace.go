package store

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// Bulk copies share the processors, disks and network of both nodes with requests and with Raft.
// They are sent in small calls with pauses, so that a request waits for one small call at most.
const (
	// copyBatchBytes is about the most that one call of a bulk copy carries.
	copyBatchBytes = 128 << 10
	// After a call, the link rests copyRest times as long as the call took. A busy node responds
	// slowly, and so gets more rest.
	copyRest = 3
	// maxCopyRest keeps a copy going when calls are slow because the node is far away.
	maxCopyRest = 40 * time.Millisecond
	// These take their places if no shard lacks a replica: then there is no hurry.
	moveRest    = 7
	maxMoveRest = 80 * time.Millisecond

	// A link copies windowShards shards at a time, or more while they have less than windowBytes.
	// With all at once they would end together, and their joins and hand-overs come in one burst.
	windowShards = 16
	windowBytes  = 2 << 20
	// frozenPercent is the share of the memory limit from which a window takes no further shard. A write to a shard
	// that is being copied duplicates a whole leaf, so a busy shard soon takes its memory twice.
	frozenPercent = 10

	// handOversPerTend is how many shards may begin a planned hand-over in each tendEvery.
	handOversPerTend = 16
	// dropEvery is how often replicas that have moved away are dropped, all in one proposal: strong reads
	// wait for each entry of the Raft log.
	dropEvery = 500 * time.Millisecond
)

// urgent reports whether messages for a store bypass the bulk copies. They do if writes to the
// shard wait for that store, as they do for every in-sync replica while a new leader compares its
// entries with theirs. The caller has the shard's lock.
func (s *shard) urgent(store uint64) bool {
	return s.Streams(store) || slices.Contains(s.Row().InSync, store)
}

// copyBulk makes one call of the bulk copies to a node, and then rests. A copy that is slower
// than the writes to its shard would never end, so it goes at full speed.
func (e *engine) copyBulk(ctx context.Context, l *link) error {
	list := e.takeDue(l)
	if l.isOutrun {
		return e.send(ctx, l, list, batchBytes)
	}

	st := e.seen.Load()
	rest, maxRest := time.Duration(moveRest), maxMoveRest
	if slices.ContainsFunc(list, func(s *shard) bool { return s.lacksReplica(st) }) { // also if it waits for the window
		rest, maxRest = copyRest, maxCopyRest
	}
	list = l.fillWindow(list, e.memory.limit*frozenPercent/100)

	began := time.Now()
	if err := e.send(ctx, l, list, copyBatchBytes); err != nil {
		return err
	}

	async.Sleep(ctx, min(rest*time.Since(began), maxRest))
	return nil
}

// IsCopying reports whether another store has just accepted a part of a bulk copy from this one, or a reshard
// has just copied into this one.
func (s *Store) IsCopying() bool {
	e := s.engine.Load()
	return e != nil && time.Since(time.Unix(0, e.copied.Load())) < callTimeout
}

// fillWindow returns the shards to copy now, and queues the others again. A shard stays in the window
// until it is not queued any more: its copy has ended, or was refused. No shard joins a window that has
// maxBytes, unless that is 0.
func (l *link) fillWindow(queued []*shard, maxBytes int64) (now []*shard) {
	var waiting []*shard
	bytes := 0
	for _, s := range queued {
		if l.window[s] {
			now = append(now, s)
			bytes += s.copyBytes()
		} else {
			waiting = append(waiting, s)
		}
	}

	for len(waiting) > 0 && (len(now) < windowShards || bytes < windowBytes) && !reaches(int64(bytes), maxBytes, 100) {
		now = append(now, waiting[0])
		bytes += waiting[0].copyBytes()
		waiting = waiting[1:]
	}
	if len(waiting) > 0 {
		l.add(waiting...)
	}

	l.window = make(map[*shard]bool, len(now))
	for _, s := range now {
		l.window[s] = true
	}
	return now
}

// copyBytes returns the size of a full copy.
func (s *shard) copyBytes() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Bytes()
}

// lacksReplica reports whether fewer stores are in sync than should be. One whose node is down does not count: it
// stays in sync until a write waits for it.
func (s *shard) lacksReplica(st *fsm.State) bool {
	s.mu.Lock()
	row := s.Row()
	s.mu.Unlock()

	alive := 0
	for _, store := range row.InSync {
		if n, exists := st.Nodes.Get(st.NodeWith(store)); exists && n.State != fsm.NodeStateDown {
			alive++
		}
	}
	return alive < len(row.Target)
}

// movePacer spreads the last steps of moves over time. Only [tender.run] uses it.
type movePacer struct {
	handOvers      int // begun since the time below
	handOversSince time.Time
	dropped        time.Time
	mayDrop        bool // in this pass
}

// beginPass is called before each look at the shards.
func (p *movePacer) beginPass(now time.Time) {
	p.mayDrop = now.Sub(p.dropped) >= dropEvery
	if now.Sub(p.handOversSince) >= tendEvery {
		p.handOvers = 0
		p.handOversSince = now
	}
}

// mayHandOver reports whether another hand-over may begin. Each makes the new leader compare the shard with all its replicas.
func (p *movePacer) mayHandOver() bool { return p.handOvers < handOversPerTend }

func (p *movePacer) noteHandOver() { p.handOvers++ }

// noteDrop starts the wait for the next pass with drops. The other shards of this pass may still drop.
func (p *movePacer) noteDrop(now time.Time) { p.dropped = now }

package scheduler

import (
	"hash/maphash"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

// A ranking has rankBuckets buckets of rankWays keys. It is sure to keep a key that has more than a quarter of its bucket's
// score, which is usually 1/256 of the node's.
const rankBuckets, rankWays = 64, 4

// ranking keeps the keys with the highest scores, by the algorithm Space-Saving: a new key replaces the lowest of its
// bucket, and inherits that score.
type ranking [rankBuckets][rankWays]rankedKey

// rankedKey has the turns and waits of a key since it has entered a ranking.
type rankedKey struct {
	key    string
	score  int64
	turns  int
	waited time.Duration
}

// add counts work. A key without a score takes no other's place.
func (r *ranking) add(hash uint64, work rankedKey) {
	bucket := &r[hash%rankBuckets]
	lowest := &bucket[0]
	for n := range bucket {
		k := &bucket[n]
		if k.key == work.key {
			k.score += work.score
			k.turns += work.turns
			k.waited += work.waited
			return
		}
		if k.score < lowest.score {
			lowest = k
		}
	}

	if work.score > 0 {
		work.score += lowest.score
		*lowest = work
	}
}

// loadWindow has the busiest keys of a group during one [durablekeys.LoadWindow].
type loadWindow struct {
	number             int64
	byTurns, byWaiting ranking
}

func windowAt(now time.Time) int64 { return now.UnixNano() / int64(durablekeys.LoadWindow) }

func (w *loadWindow) isRecent(now time.Time) bool { return w.number >= windowAt(now)-1 }

// loads returns each key once. Of a key in both rankings, the older entry has counted more.
func (w *loadWindow) loads() []durablekeys.KeyLoad {
	byKey := map[string]durablekeys.KeyLoad{}
	for _, bucket := range slices.Concat(w.byTurns[:], w.byWaiting[:]) {
		for _, k := range bucket {
			if k.score > 0 {
				other := byKey[k.key]
				byKey[k.key] = durablekeys.KeyLoad{Key: []byte(k.key), Turns: max(k.turns, other.Turns), Waited: max(k.waited, other.Waited)}
			}
		}
	}
	return slices.Collect(maps.Values(byKey))
}

// loadTable has the last two windows of each group, which take 40 KiB beside their keys. The queue's lock guards it.
type loadTable struct {
	seed   maphash.Seed
	groups map[string]*[2]loadWindow
}

// note counts work that leaves the queue.
func (l *loadTable) note(t *Ticket, now time.Time) {
	turns := 0
	if t.key.running == t {
		turns = max(t.Turns, 1)
	}
	l.add(t.Group, t.Key, turns, t.waitedUntil(now), now)
}

// NoteQuestion counts a question among the turns of the asked key. It waits in no queue.
func (q *Queue) NoteQuestion(group, key string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.load.add(group, key, 1, 0, time.Now())
}

func (l *loadTable) add(group, key string, turns int, waited time.Duration, now time.Time) {
	if l.groups == nil {
		l.seed, l.groups = maphash.MakeSeed(), map[string]*[2]loadWindow{}
	}
	windows := l.groups[group]
	if windows == nil {
		windows = new([2]loadWindow)
		l.groups[group] = windows
	}

	number := windowAt(now)
	w := &windows[number&1]
	if w.number != number {
		*w = loadWindow{number: number}
	}

	hash := maphash.String(l.seed, key)
	w.byTurns.add(hash, rankedKey{key, int64(turns), turns, waited})
	w.byWaiting.add(hash, rankedKey{key, int64(waited), turns, waited})
}

// forgetIdle frees the windows of the groups without recent work.
func (l *loadTable) forgetIdle(now time.Time) {
	maps.DeleteFunc(l.groups, func(_ string, w *[2]loadWindow) bool { return !w[0].isRecent(now) && !w[1].isRecent(now) })
}

// waitedUntil returns for how long work that has not left has waited.
func (t *Ticket) waitedUntil(now time.Time) time.Duration {
	switch {
	case t.queuedAt.IsZero():
		return 0
	case t.key.running == t:
		return t.began.Sub(t.queuedAt)
	}
	return now.Sub(t.queuedAt)
}

// Busiest returns the busiest keys whose work this node has queued.
func (q *Queue) Busiest(query durablekeys.LoadQuery) []durablekeys.KeyLoad {
	now := time.Now()
	windows, loads := q.copyLoad(query.Group, now)
	for n := range windows {
		if windows[n].isRecent(now) {
			loads = append(loads, windows[n].loads()...)
		}
	}
	return query.Rank(loads)
}

// copyLoad returns a group's windows, and the load of its keys with waiting work. No work may leave behind a turn that hangs.
func (q *Queue) copyLoad(group string, now time.Time) (windows [2]loadWindow, waiting []durablekeys.KeyLoad) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if own := q.load.groups[group]; own != nil {
		windows = *own
	}
	for id, k := range q.keys {
		queued := len(k.requests) + len(k.scheduled)
		if id.group != group || queued == 0 {
			continue
		}

		load := durablekeys.KeyLoad{Key: []byte(id.key), Queued: queued}
		for _, t := range slices.Concat(k.requests, k.scheduled) {
			load.Waited += t.waitedUntil(now)
		}
		waiting = append(waiting, load)
	}
	return windows, waiting
}

// LongQueues returns, by group, the keys whose requests keep waiting at this node. A queue that is short in time is no
// trouble, however long it stands.
func (s *Scheduler) LongQueues() map[string]durablekeys.LongQueues {
	q, now := s.cfg.Queue, s.cluster.Now()
	q.mu.Lock()
	defer q.mu.Unlock()

	byGroup := map[string]durablekeys.LongQueues{}
	for id, k := range q.keys {
		if len(k.requests) == 0 || now.Sub(k.queueingSince) < durablekeys.LateAfter {
			continue
		}
		if delay := now.Sub(k.requests[0].Due); delay >= lateAfter {
			byGroup[id.group] = byGroup[id.group].Plus(durablekeys.LongQueues{Keys: 1, Requests: len(k.requests), Delay: delay})
		}
	}
	return byGroup
}

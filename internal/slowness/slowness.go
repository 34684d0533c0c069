// Package slowness finds the replicas that keep taking much longer than their peers to acknowledge writes.
//
// All replicas of a shard get the same writes, so load and equally slow disks single out none of them. The package reads
// no clock and takes no lock. The diagnosis judges instances and groups by the same [Threshold].
package slowness

import (
	"slices"
	"time"
)

const (
	// MinWait is the shortest wait that counts.
	MinWait = 100 * time.Millisecond
	// Round is how often [Judge.EndRound] is to be called.
	Round = time.Second

	// KeptRounds is how many of its last rounds with writes a store is judged by, if they are at most maxAge old.
	KeptRounds = 10
	maxAge     = time.Minute
)

// Threshold says in how many rounds a store must have taken how many times as long as its peers.
type Threshold struct {
	Rounds int
	factor time.Duration
}

// The gap between the two keeps a store near the limit from leaving and joining in turns. A follower may have to finish
// one sync before it begins the next, so a factor of 2 alone would not prove anything.
var (
	becomesSlow = Threshold{Rounds: 7, factor: 4}
	staysSlow   = Threshold{Rounds: 4, factor: 2}
)

// CopiesBeside returns how many replicas must be in sync while a slow one is left out: two, even if minInSync allows one.
func CopiesBeside(minInSync int) int { return max(minInSync, 2) }

// Exceeds reports whether a wait counts, and is far longer than those of at least half of the peers, and of both of two.
func Exceeds(wait time.Duration, peers []time.Duration) bool {
	return becomesSlow.IsExceeded(wait, peers)
}

// ThresholdFor returns the threshold for becoming slow, or the lower one for staying slow.
func ThresholdFor(isSlow bool) Threshold {
	if isSlow {
		return staysSlow
	}
	return becomesSlow
}

// IsExceeded reports whether a wait counts, and is longer than the peers' median by the threshold's factor.
func (t Threshold) IsExceeded(wait time.Duration, peers []time.Duration) bool {
	return wait >= MinWait && len(peers) > 0 && wait >= t.factor*Median(peers)
}

// Median returns the middle of a list that is not empty, or the longer of the middle two.
func Median(waits []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(waits))[len(waits)/2]
}

// Judge compares the stores that one store writes to, including itself. Stores are named by their numbers.
type Judge struct {
	byStore map[uint64]*history
}

// history is what is known of one store.
type history struct {
	// total and count add up the waits of the current round.
	total time.Duration
	count int

	rounds []round // the oldest first
	isSlow bool
}

// round is the mean wait of a round that had writes.
type round struct {
	end  time.Time
	wait time.Duration
}

// Note records how long a store has taken to acknowledge a write.
func (j *Judge) Note(store uint64, wait time.Duration) {
	if j.byStore == nil {
		j.byStore = map[uint64]*history{}
	}
	if j.byStore[store] == nil {
		j.byStore[store] = &history{}
	}

	h := j.byStore[store]
	h.total += wait
	h.count++
}

// Latest returns a store's mean wait in its last round, if that has ended after some time.
func (j *Judge) Latest(store uint64, after time.Time) (wait time.Duration, isKnown bool) {
	h := j.byStore[store]
	if h == nil || len(h.rounds) == 0 {
		return 0, false
	}

	last := h.rounds[len(h.rounds)-1]
	return last.wait, last.end.After(after)
}

// EndRound returns the slow stores with their usual waits. self is the judging store.
func (j *Judge) EndRound(self uint64, now time.Time) (slow map[uint64]time.Duration) {
	for store, h := range j.byStore {
		h.endRound(now)
		if len(h.rounds) == 0 {
			delete(j.byStore, store)
		}
	}

	slow = map[uint64]time.Duration{}
	for store, h := range j.byStore {
		h.isSlow = j.isSlow(store, self)
		if h.isSlow {
			slow[store] = Median(waitsOf(h.longRounds()))
		}
	}
	return slow
}

// isSlow decides about one store. Without peers to compare it with, the last verdict holds while its waits stay long.
func (j *Judge) isSlow(store, self uint64) bool {
	h := j.byStore[store]
	limit := ThresholdFor(h.isSlow)

	long := h.longRounds()
	if len(long) < limit.Rounds {
		return false
	}

	peers, hasRemote := j.peersOf(store, self, long[0].end)
	if !hasRemote { // the own disk has no network in its way, so it would make any distant store look slow
		return h.isSlow
	}

	isUsual := func(r round) bool { return !limit.IsExceeded(r.wait, peers) }
	return len(slices.DeleteFunc(long, isUsual)) >= limit.Rounds
}

// peersOf returns the usual wait of each other store since some time, and whether any of them is not the judging one.
func (j *Judge) peersOf(store, self uint64, since time.Time) (peers []time.Duration, hasRemote bool) {
	for other, h := range j.byStore {
		first := slices.IndexFunc(h.rounds, func(r round) bool { return !r.end.Before(since) })
		if other == store || first < 0 {
			continue
		}

		peers = append(peers, Median(waitsOf(h.rounds[first:])))
		hasRemote = hasRemote || other != self
	}
	return peers, hasRemote
}

func (h *history) endRound(now time.Time) {
	if h.count > 0 {
		h.rounds = append(h.rounds, round{end: now, wait: h.total / time.Duration(h.count)})
		h.total = 0
		h.count = 0
	}

	h.rounds = h.rounds[max(0, len(h.rounds)-KeptRounds):]
	h.rounds = slices.DeleteFunc(h.rounds, func(r round) bool { return now.Sub(r.end) > maxAge })
}

// longRounds returns a copy of the rounds whose waits count.
func (h *history) longRounds() (long []round) {
	for _, r := range h.rounds {
		if r.wait >= MinWait {
			long = append(long, r)
		}
	}
	return long
}

func waitsOf(rounds []round) []time.Duration {
	waits := make([]time.Duration, len(rounds))
	for i, r := range rounds {
		waits[i] = r.wait
	}
	return waits
}

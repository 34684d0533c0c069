package cluster

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/clockoffset"
)

const (
	// clockEvery is how often the leader reads the members' clocks.
	clockEvery = 5 * time.Second
	// clockMaxAge is how long a reading of a member's clock is used.
	clockMaxAge = time.Minute
	// clockSlack is how far the time of a new entry may normally differ from a node's.
	clockSlack = clockEvery / clockoffset.Slowdown
)

// clock gives the cluster's time, which log entries carry and with which all
// times in the replicated state are compared. It counts with the monotonic clock,
// so changing a machine's date has no effect.
//
//	following: the time of the newest applied entry, and how long ago that was
//	leading:   it goes on from there, steps forward to the median of the
//	           members' clocks, and is slower while it is ahead of them
//
// The time never goes back and never stands still. A cluster whose log is years
// ahead keeps a wrong date, but its cooldowns and sessions last as long as they
// should.
type clock struct {
	// wall returns the machine's date and time, which may be wrong.
	wall  func() time.Time
	start time.Time // what the monotonic clock is read against

	shift atomic.Int64 // from the steady time to the cluster's, in nanoseconds
	known atomic.Bool  // shift comes from an entry, or from the members

	mu      sync.Mutex
	leads   bool      // this node writes the log's time
	set     time.Time // the steady time when shift was last adjusted
	members map[string]clockReading
	// median is how far the members' clocks are ahead of the steady time. It is nil
	// until this node has read a quorum of them in its present period of leadership.
	median *time.Duration
	// doubted is the time of an entry that was well behind this follower's, or nil.
	doubted *clockReading
}

// clockReading is how far a member's clock is ahead of the steady time.
type clockReading struct {
	ahead time.Duration
	at    time.Time // steady
}

func newClock(wall func() time.Time) *clock {
	if wall == nil {
		wall = time.Now
	}
	return &clock{wall: wall, start: time.Now(), members: map[string]clockReading{}}
}

// steady returns a time that advances evenly, even when the machine's date is
// changed.
func (k *clock) steady() time.Time { return k.start.Add(time.Since(k.start)).Round(0) }

// now returns the cluster's time, and whether this node knows it. Before the
// first entry it is the machine's own time.
func (k *clock) now() (t time.Time, known bool) {
	if !k.known.Load() {
		return k.wall().Round(0), false
	}
	return k.steady().Add(time.Duration(k.shift.Load())), true
}

// applied adjusts the clock to the time of an entry that this node has applied. A
// leader follows only an entry that is well ahead of its own clock. Small
// differences are normal: its clock advances while an entry is committed, and
// adjust may have set it back a little.
//
// A follower ignores entries that are well behind its clock, until they have come at the pace of a clock for a while.
// It applies old entries when it catches up, and a key that it wrote by their time would expire too early.
func (k *clock) applied(t time.Time) {
	if t.IsZero() {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()

	now := k.steady()
	entry := clockReading{ahead: t.Sub(now), at: now}
	step := entry.ahead - time.Duration(k.shift.Load())
	switch {
	case !k.known.Load():
	case k.leads && step <= clockSlack:
		return
	case step < -clockSlack:
		if k.doubted == nil || !entry.continues(*k.doubted) {
			k.doubted = new(entry)
		}
		if now.Sub(k.doubted.at) < clockEvery {
			return
		}
	}

	k.doubted = nil
	k.shift.Store(int64(entry.ahead))
	k.known.Store(true)
}

// continues reports whether a leader's time can have run from an earlier reading to this one.
func (r clockReading) continues(earlier clockReading) bool {
	lost := earlier.ahead - r.ahead
	return lost >= -clockSlack && lost <= clockSlack+r.at.Sub(earlier.at)/clockoffset.Slowdown
}

// heard records the time of a member's clock.
func (k *clock) heard(node string, t time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := k.steady()
	k.members[node] = clockReading{ahead: t.Sub(now), at: now}
}

// knows reports whether there is a recent reading of a member's clock.
func (k *clock) knows(node string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	r, ok := k.members[node]
	return ok && k.steady().Sub(r.at) < clockMaxAge
}

// lead sets whether this node decides the cluster's time.
func (k *clock) lead(leads bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.leads, k.set = leads, k.steady()
	k.median = nil
}

// adjust moves the time towards the median of the members' clocks. A known time is left
// alone unless at least quorum members have been heard, this node included.
func (k *clock) adjust(quorum int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := k.steady()
	clocks := []time.Duration{k.wall().Round(0).Sub(now)}
	for node, r := range k.members {
		if now.Sub(r.at) >= clockMaxAge {
			delete(k.members, node)
		} else {
			clocks = append(clocks, r.ahead)
		}
	}

	shift, known := time.Duration(k.shift.Load()), k.known.Load()
	median := medianClock(clocks, shift, known)
	switch {
	case !known:
		k.shift.Store(int64(median))
	case len(k.members)+1 >= quorum:
		k.shift.Store(int64(max(median, shift-now.Sub(k.set)/clockoffset.Slowdown)))
		k.median = &median
	}
	k.known.Store(true)
	k.set = now
}

// ahead returns how far the time is ahead of the members' clocks, and whether this node knows that.
func (k *clock) ahead() (d time.Duration, known bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.median == nil {
		return 0, false
	}
	return max(time.Duration(k.shift.Load())-*k.median, 0), true
}

// medianClock returns the median of the clocks. With an even number it chooses,
// of the two in the middle, the one nearer to the log's time. For an empty log it
// chooses the earlier one, because a time that is too late cannot be taken back.
func medianClock(clocks []time.Duration, log time.Duration, known bool) time.Duration {
	slices.Sort(clocks)
	low, high := clocks[(len(clocks)-1)/2], clocks[len(clocks)/2]
	if known && (high-log).Abs() < (log-low).Abs() {
		return high
	}
	return low
}

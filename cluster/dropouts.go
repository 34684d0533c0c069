package cluster

import (
	"sync"
	"time"
)

const (
	// dropoutAfter is the shortest silence of a follower that counts as a dropout. A paced follower gets twice as long.
	dropoutAfter = 3 * time.Second
	// steadyGap is the longest silence of a follower that still counts as responding steadily.
	steadyGap = time.Second
)

// dropouts finds the followers that stop responding to the leader's heartbeats, and then respond again.
//
// A silence counts only if another follower has responded steadily meanwhile. Otherwise the fault may be the
// leader's own: it may have been cut off, paused or short of CPU.
type dropouts struct {
	mu        sync.Mutex
	term      uint64
	followers map[string]responses
}

// responses sums up a follower's responses to the heartbeats of one term.
type responses struct {
	steadySince, last time.Time
}

// note records a follower's response, and reports whether it ends a dropout of at least a given length.
func (d *dropouts) note(follower string, term uint64, now time.Time, atLeast time.Duration) bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	if term < d.term {
		return false
	}
	if term > d.term {
		d.term = term
		d.followers = map[string]responses{}
	}

	before, isKnown := d.followers[follower]
	silence := now.Sub(before.last)
	if isKnown && silence <= steadyGap {
		d.followers[follower] = responses{steadySince: before.steadySince, last: now}
		return false
	}

	if isKnown || len(d.followers) < maxMembers {
		d.followers[follower] = responses{steadySince: now, last: now}
	}
	return isKnown && silence >= atLeast && d.isAnySteady(before.last, now)
}

// isAnySteady reports whether some follower has responded steadily throughout a period.
func (d *dropouts) isAnySteady(from, until time.Time) bool {
	for _, r := range d.followers {
		if !r.steadySince.After(from) && until.Sub(r.last) <= steadyGap {
			return true
		}
	}
	return false
}

// noteResponse records a follower's response to a heartbeat, and calls [Config.OnDropout] if it ends a dropout.
func (t *raftTransport) noteResponse(follower string, term uint64) {
	if t.node.cfg.OnDropout == nil {
		return
	}

	atLeast := dropoutAfter
	if t.raft.servers().isPaced(follower) {
		atLeast *= 2
	}

	if t.dropouts.note(follower, term, time.Now(), atLeast) {
		row, _ := t.node.dir.get(follower)
		t.node.cfg.OnDropout(follower, row.Inc)
	}
}

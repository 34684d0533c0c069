package scheduler

import (
	"slices"
	"time"
)

// lateOpening is after how long a waiting opening shows that its key is overloaded.
const lateOpening = time.Second

// Work is a request, or the delivery of scheduled work, in the queue of its key.
type Work struct {
	Group, Key string
	// Task names a task and its keyspace. It has a queue of its own in the place of its key's, so it waits only for a slot.
	Task string
	// ID names a request for [Queue.Withdraw].
	ID uint64
	// IsOpening says that the request opens a listener. Openings have no order that a client could rely on.
	IsOpening bool
	// Kind is the name of a [Kind], or "" for a client's request. Only the former needs a slot, and has the fields after Due.
	Kind string
	// Due is its position in the key's queue: when a request arrived, or from when other work could have run. So work that
	// leaves the queue and returns keeps its position.
	Due time.Time
	// Since is its position among the work that waits for a slot. A pair's backlog does not count in it.
	Since time.Time
	// Sender is the key that stores the work. The flags are those of [entries.Due].
	Sender                               string
	HasTimedOut, IsSuspect, IsLastChance bool
	// IsRetry says of a task that an earlier run has used an attempt, or has crashed its owner.
	IsRetry bool
	// MayExceed lets it have a second slot at a node whose share of the concurrency is one, so that no single key blocks it.
	MayExceed bool
}

// keyQueue is the work of one key.
type keyQueue struct {
	running *Ticket
	// requests are in the order of their arrival, and scheduled in that of Due.
	requests, scheduled []*Ticket
	// credit is how much more of the key's time requests have had than the scheduled work that they have waited for.
	credit time.Duration
	// queueingSince is from when requests have been waiting without a break.
	queueingSince time.Time
	// hasOpened says that the last request to get the key was an opening.
	hasOpened bool
}

// slots are those that an owner has for the scheduled work of this node.
type slots struct {
	owner ownerID
	// limit is this node's share of the owner's concurrency.
	limit, concurrency, used int
	// bySender counts the used ones by sender. timedOut counts those of work that has timed out, and suspects those of suspects.
	bySender           map[string]int
	timedOut, suspects int
	// hasLongSuspect says that a suspect task has run for [maxSuspectWait]. all are the queue's slots, by owner.
	hasLongSuspect bool
	all            map[ownerID]*slots
	// waiting is in the order of Since. passed is the first of those that a later request has passed; nil for none.
	waiting []*Ticket
	passed  *Ticket
	// rotation is empty unless the slots are those for tasks.
	rotation rotation
}

// decide returns the work that takes a key next; nil for none. It changes nothing.
func decide(k *keyQueue, now time.Time) *Ticket {
	if k.running != nil {
		return nil
	}

	request := nextRequest(k, now)
	var scheduled *Ticket
	if n := slices.IndexFunc(k.scheduled, func(t *Ticket) bool { return t.slots.admits(t) }); n >= 0 {
		scheduled = k.scheduled[n]
	}

	switch {
	case scheduled == nil: // requests pass work that only lacks a slot
		return request
	case request == nil:
		return scheduled
	case k.credit < 0: // a backlog of messages is older than any request, and would lock clients out
		return request
	case k.requests[0].Due.Before(scheduled.Due):
		return request
	}
	return scheduled
}

// nextRequest returns the request that goes first; nil for none. That is the oldest, unless it is a late opening, whose client
// may leave before the response. The newest opening then takes its place, and alternates with the oldest other request.
func nextRequest(k *keyQueue, now time.Time) *Ticket {
	if len(k.requests) == 0 {
		return nil
	}

	oldest := k.requests[0]
	isLateOpening := oldest.IsOpening && oldest.waitedUntil(now) > lateOpening
	if !isLateOpening {
		return oldest
	}

	other := slices.IndexFunc(k.requests, func(t *Ticket) bool { return !t.IsOpening })
	if k.hasOpened && other >= 0 {
		return k.requests[other]
	}
	for _, t := range slices.Backward(k.requests) {
		if t.IsOpening {
			return t
		}
	}
	return oldest
}

// admits reports whether work gets a slot now.
func (s *slots) admits(t *Ticket) bool {
	limit := s.limit
	if t.MayExceed {
		limit = max(limit, min(2, s.concurrency))
	}
	free := limit - s.used
	if s.keepsOneFrom(t) {
		free--
	}

	switch {
	case free <= 0:
		return false
	case t.IsSuspect && s.keepsFromSuspect(t): // those that were only beside the cause of a crash then succeed, and are not parked with it
		return false
	case free == 1 && limit > 1:
		return s.mayTakeLast(t)
	}
	return true
}

// mayTakeLast reports whether work may have the last slot. So neither one sender nor work that hangs again takes them all.
// Work that has timed out is not refused always, because each slot that a busy owner frees is the last.
func (s *slots) mayTakeLast(t *Ticket) bool {
	return s.bySender[t.Sender] == 0 && !(t.HasTimedOut && s.mayHang())
}

// mayHang reports whether work that has timed out holds a slot, or one sender holds several.
func (s *slots) mayHang() bool { return s.timedOut > 0 || len(s.bySender) < s.used }

// keepsOneFrom reports whether a slot is kept for older work that a request has passed. A busy key is never free at the same
// moment as a slot of a busy owner, so its work would starve. Beside work that may hang, the last slot is worth more.
func (s *slots) keepsOneFrom(t *Ticket) bool {
	return s.passed != nil && s.passed != t && !s.passed.Since.After(t.Since) && s.mayTakeLast(s.passed) && !s.mayHang()
}

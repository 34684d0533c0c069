package scheduler

import "time"

// A suspect is work that was running when its owner crashed. It runs beside no other suspect, so only the cause of the crash
// crashes again (ADR 150). An owner has two sets of slots, and this file applies that rule across them.

// maxSuspectWait is for how long a suspect task keeps suspect turns waiting. It may run for a day, and an alarm cannot wait that long.
const maxSuspectWait = time.Minute

// beside returns the owner's other slots; nil while they are idle.
func (s *slots) beside() *slots {
	other := s.owner
	other.isForTasks = !other.isForTasks
	return s.all[other]
}

// keepsFromSuspect reports whether the owner runs a suspect for which another must wait. A turn passes a long task, except at
// its last chance: it is probably the cause, and its crash would park that task too.
func (s *slots) keepsFromSuspect(t *Ticket) bool {
	other := s.beside()
	if other == nil || other.suspects == 0 {
		return s.suspects > 0
	}

	mayPass := other.hasLongSuspect && !t.IsLastChance
	return s.suspects > 0 || !mayPass
}

// advanceBeside grants the owner's other slots. They go first when a suspect leaves, so the two sets alternate.
func (q *Queue) advanceBeside(s *slots) {
	if other := s.beside(); other != nil {
		q.advanceOwner(other)
	}
}

// noteLongSuspect lets suspect turns run beside a task, unless that has ended.
func (t *Ticket) noteLongSuspect() {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()

	if t.key != nil {
		t.slots.hasLongSuspect = true
		t.queue.advanceBeside(t.slots)
	}
}

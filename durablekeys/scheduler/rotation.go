package scheduler

// rotation has the keys whose tasks wait for an owner's slots, or hold them (ADR 151). Its methods ignore all other work.
type rotation struct {
	places map[string]*place
	// clock counts the times that a key has gone to the back.
	clock uint64
}

// place is the position of a key in a rotation.
type place struct {
	// tickets counts the key's tasks in the queue. slots counts those that it holds, also after a timeout.
	tickets, slots int
	// served is the clock when the key has joined, or has last taken or freed a slot.
	served uint64
}

// isBefore reports whether a key gets a slot before another. A key is being served for as long as it holds slots, so slow
// tasks get no more of them than quick ones.
func (p *place) isBefore(other *place) bool {
	if p.slots != other.slots {
		return p.slots < other.slots
	}
	return p.served < other.served
}

// nextTask returns the task that gets the next slot; nil for none. That is the oldest of the first key. It changes nothing.
func (s *slots) nextTask() (next *Ticket) {
	if s.used >= s.limit {
		return nil
	}

	for _, t := range s.waiting {
		isEarlier := next == nil || t.place.isBefore(next.place)
		if isEarlier && t.key.running == nil && s.admits(t) {
			next = t
		}
	}
	return next
}

// join gives a task the place of its key. A new key begins at the back, so a stream of new keys cannot starve the others.
func (r *rotation) join(t *Ticket) {
	if t.Task == "" {
		return
	}
	if r.places == nil {
		r.places = map[string]*place{}
	}

	t.place = r.places[t.Key]
	if t.place == nil {
		t.place = &place{}
		r.places[t.Key] = t.place
		r.moveBack(t.place)
	}
	t.place.tickets++
}

// count is [slots.count] for the key of a task.
func (r *rotation) count(t *Ticket, n int) {
	if t.Task == "" {
		return
	}

	t.place.slots += n
	r.moveBack(t.place)
	r.forgetIfIdle(t)
}

// leave undoes join.
func (r *rotation) leave(t *Ticket) {
	if t.Task == "" {
		return
	}

	t.place.tickets--
	r.forgetIfIdle(t)
}

func (r *rotation) moveBack(p *place) {
	r.clock++
	p.served = r.clock
}

func (r *rotation) forgetIfIdle(t *Ticket) {
	if t.place.tickets == 0 && t.place.slots == 0 {
		delete(r.places, t.Key)
	}
}

package entries

import (
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// This file has what operators do with a key's waiting messages.

func (k *key) checkNoMessages() error {
	if waiting := k.loadOutbox().count; waiting > 0 {
		return fsm.Errorf(fsm.Conflict, "", "", "the key has waiting messages: %d", waiting).
			WithHint("nothing was changed; wait until they are delivered, or discard them first")
	}
	return nil
}

// eachPair passes the pairs that the repair selects to use, until the budget is spent.
func (r *repair) eachPair(use func(*pair, *budget)) (err error) {
	all, prefix := r.k.pairPrefix("", ""), r.k.pairPrefix(r.ToGroup, r.To)

	var b budget
	r.k.shard.Scan(prefix, prefix, func(name, stored string) bool {
		var p *pair
		if p, err = r.k.parsePair(ReceiverID(name[len(all):]), stored); err == nil {
			use(p, &b)
		}
		return err == nil && !b.isSpent()
	})

	r.progress.HasMore = b.isSpent()
	r.k.result.IsUpkeep = true
	return err
}

func (r *repair) retryMessages() error {
	return r.eachPair(func(p *pair, b *budget) {
		if p.first == "" {
			return
		}
		r.retry(&p.Tries, time.UnixMilli(p.nextTry), func(nextTry int64) {
			p.save(nextTry)
			p.k.result.schedule(p.position())
			p.spend(b)
		})
	})
}

// spend counts the entries that saving a pair writes.
func (p *pair) spend(b *budget) {
	b.spend(p.name() + p.group + p.to)
	b.spend(string(p.position()))
	b.bytes += len(p.position()) + len(p.LastError) + idLength*len(p.delivered)
}

func (r *repair) discardMessages() error {
	o := r.k.loadOutbox()
	err := r.eachPair(func(p *pair, b *budget) {
		if r.Message != "" && r.progress.Messages > 0 { // it was in an earlier pair
			return
		}
		r.progress.Messages += p.discard(MessageID(r.Message), &o, b)
	})

	switch {
	case err != nil:
		return err
	case r.progress.Messages > 0:
		r.k.saveOutbox(o)
	case r.Message != "":
		return fsm.Errorf(fsm.NotFound, "", "", "the key has no waiting message %.40q", r.Message).WithHint("it may have taken effect")
	}
	return nil
}

// discard deletes the message with an ID, or all for "", and returns their number. It notes those for a release that a
// delivery may have.
func (p *pair) discard(id MessageID, o *outbox, b *budget) (count int) {
	var first rank
	var candidates batchCandidates
	p.scan(func(stored lazyMessage) bool {
		m := stored.Message // a lost one has no ID, so only discarding all messages deletes it
		if !stored.value.IsLost() && !b.isSpent() {
			m = stored.read()
		}
		if (id != "" && m.ID != id) || b.isSpent() {
			if first == "" {
				first = m.rank
			}
			return id != "" && count == 0
		}

		p.deleteMessage(m.rank, stored.size(), o)
		b.read += stored.size()
		if m.ID != "" && !m.Due.After(p.k.now.Add(ClockMargin)) && candidates.add(m) {
			p.release(m.ID, b)
		}
		b.spend(p.messageName(m.rank))
		count++
		return true
	})
	if count == 0 {
		return 0
	}

	if first != p.first {
		p.Tries = durablekeys.Tries{}
	}
	p.first = first
	p.reschedule(time.UnixMilli(p.nextTry).Sub(p.k.now))
	p.spend(b)
	return count
}

// release notes a discarded message for its release. A key's message to itself also gets its receipt at once, so that a
// timer which is under way does not run on the deleted key, and revive it.
func (p *pair) release(id MessageID, b *budget) {
	p.delivered = append(p.delivered, id)
	if p.group != "" || HeadName(p.to) != p.k.name {
		return
	}

	Release(p.k.shard, p.to, []MessageID{id}, p.k.now)
	b.spend(p.k.receivedName(id))
}

// listMessages responds with the key's messages after a cursor, as far as they fit into a read.
func (k *key) listMessages(after string, limit int) (err error) {
	prefix := messageKind + tagOf(k.name)
	var p *pair
	var list []durablekeys.Waiting
	bytes, last, next := 0, "", ""

	k.shard.Scan(prefix+after, prefix, func(name, value string) bool {
		cursor := name[len(prefix):]
		if cursor == after {
			return true
		}
		if len(list) == limit || bytes >= durablekeys.MaxRead {
			next = last
			return false
		}

		id, at := splitMessageName(cursor)
		if p == nil || p.id != id {
			if p, err = k.loadPair(id); err != nil {
				return false
			}
		}

		w := p.waiting(messageAt(at, value))
		list = append(list, w)
		bytes += len(w.ToGroup) + len(w.To) + len(w.JSON) + len(w.LastError) + 2*idLength
		last = cursor
		return true
	})

	k.result.Response = appendMessages(list, next)
	return err
}

// splitMessageName returns the parts of a message's name after its hash tag.
func splitMessageName(rest string) (ReceiverID, rank) {
	split := min(len(rest), len(receiverID("", "")))
	return ReceiverID(rest[:split]), rank(rest[split:])
}

// waiting describes one of the pair's messages.
func (p *pair) waiting(m Message) durablekeys.Waiting {
	w := durablekeys.Waiting{ID: string(m.ID), ToGroup: p.group, To: p.to, JSON: m.JSON, Due: m.Due.UTC()}
	if byCalendar, hasMark := m.rank.byCalendar(); hasMark {
		w.Due = byCalendar.time().UTC()
	}
	if m.rank == p.first && p.Failures > 0 {
		w.Failures, w.LastError, w.NextTry = p.Failures, p.LastError, time.UnixMilli(p.nextTry).UTC()
	}
	return w
}

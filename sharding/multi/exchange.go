package multi

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// Ask returns the question to another store, what this copy lacks. It tells the other one what is here, too.
func (c *Copy) Ask(to uint64) *Message {
	c.asks++
	c.asked[to] = c.asks
	m := &Message{asks: true, number: c.asks, to: to}
	if !c.Serves() { // the other one must know that this copy begins anew
		m.asked = max(c.row.Version, c.self.Since)
	}
	if c.walk.from == to {
		m.behind, m.upTo = c.walk.behind, c.walk.upTo
	}
	return c.sign(m)
}

func (c *Copy) sign(m *Message) *Message {
	m.shard, m.from, m.seen, m.me, m.have, m.stopped, m.place = c.id, c.self.Store, c.seen, c.me, c.have, c.stopped, c.place
	return m
}

// MayLeave reports whether a message can be sent: what it says is on the disk. After a crash, others would else have writes that
// this copy does not know, and miss those that it makes in their place.
func (c *Copy) MayLeave(m *Message) bool { return m.place <= c.synced }

// Answer answers a question, if it knows that the other store should have the shard.
func (c *Copy) Answer(m *Message) *Message {
	c.hear(m)
	a := c.sign(&Message{number: m.number, to: m.from, behind: m.behind, upTo: m.upTo})
	knows := slices.ContainsFunc(c.members, func(o Member) bool { return o.Store == m.from })
	given, has := c.given[m.from]
	if m.to != c.self.Store || !knows || c.seen < m.asked || m.behind != "" && !(has && m.upTo.same(given.have)) {
		a.refused, a.behind, a.upTo = true, "", nil
		return a
	}
	lacks := func(e *Entry) bool { return e.Number > m.have.of(e.Origin) }
	if m.behind == "" {
		a.upTo = c.have
		if m.have.cover(c.since) {
			for _, e := range c.recent {
				if lacks(e) && c.newest(e.Key) == e {
					a.entries = append(a.entries, e)
				}
			}
			return a
		}
		// What comes in pieces must be from one moment: a later write may have taken the place of one that the marks name.
		c.given[m.from] = frozen{c.keys.Copy(), c.have}
	}
	if a.entries, a.more = walkOver(c.given[m.from].keys, m.behind, lacks, c.limits); !a.more {
		delete(c.given, m.from)
	}
	return a
}

// hear notes what another store has.
func (c *Copy) hear(m *Message) {
	t := c.told[m.from]
	switch {
	case m.seen < t.seen:
		return
	case m.seen == t.seen: // they may come in any order
		m.have = t.have.with(m.have)
		m.stopped = m.stopped || t.stopped
	}
	c.told[m.from] = told{m.seen, m.me, m.have, m.stopped}
}

// Take takes the answer to a question.
func (c *Copy) Take(m *Message) {
	c.hear(m)
	if m.number != c.asked[m.from] || !c.inSync(m.from) {
		return // late
	}
	delete(c.asked, m.from)
	goesOn := c.walk.from == m.from
	if m.refused {
		if goesOn {
			c.walk = walk{}
		}
		return
	}
	ch := Change{kind: put, entries: m.entries, have: m.upTo}
	switch {
	case m.more && (goesOn || c.walk.from == 0):
		if ch.kind, ch.have = add, nil; m.behind == "" {
			ch.kind = begin
		}
		c.walk, c.clean = walk{m.from, m.entries[len(m.entries)-1].Key, m.upTo}, nil
	case m.more: // another store gives the same
		return
	case goesOn && m.behind != "":
		ch.kind, c.walk = whole, walk{}
	case len(m.entries) == 0 && c.have.cover(m.upTo):
		return
	}
	c.change(ch)
}

// Completes reports whether an answer that was taken has left this copy with all that an in-sync one had.
func (c *Copy) Completes(m *Message) bool {
	return !m.refused && !m.more && c.inSync(m.from) && c.have.cover(m.upTo)
}

// Silent says that a store has not answered.
func (c *Copy) Silent(store uint64) {
	if c.walk.from == store { // another one may have the same
		c.walk = walk{}
	}
}

// Lacks reports whether a store should be asked, because it has said that it has what is missing here.
func (c *Copy) Lacks(store uint64) bool {
	if c.walk.from != 0 {
		return c.walk.from == store
	}
	return c.isMember() && c.inSync(store) && !c.have.cover(c.told[store].have)
}

// ShouldAsk reports whether a store may lack something, or have something that is missing here.
func (c *Copy) ShouldAsk(store uint64) bool {
	if c.walk.from != 0 {
		return c.walk.from == store
	}
	i := slices.IndexFunc(c.members, func(m Member) bool { return m.Store == store })
	if i < 0 || !c.isMember() {
		return false
	}
	t, heard := c.fresh(c.members[i])
	return !heard || c.Ahead(store) || !c.have.cover(t.have)
}

// Ahead reports whether a store has not said yet that it has all that is here.
func (c *Copy) Ahead(store uint64) bool { return !c.told[store].have.cover(c.have) }

// fresh returns what a member has said, if it did so by a state that knows the row and the process of the member.
func (c *Copy) fresh(m Member) (told, bool) {
	t := c.told[m.Store]
	return t, t.seen >= max(c.row.Version, m.Since)
}

// Next returns the next step from the stores that have the shard to those that should. It may be proposed when the notes up to
// [Copy.Place] are on the disk. Only the copy that the row calls the leader has any; it has no other part than that.
func (c *Copy) Next() (ch fsm.ReplicaChange, due bool) {
	ch = fsm.ReplicaChange{Shard: c.id.Shard, Version: c.row.Version}
	if c.row.Leader != c.self.Store || !c.Serves() {
		return ch, false
	}
	missing := false
	for _, m := range c.members {
		if c.inSync(m.Store) || !m.Target {
			continue
		}
		missing = true
		if c.goals[m.Store] == nil {
			c.goals[m.Store] = append(marks{}, c.have...)
		}
		if t, heard := c.fresh(m); heard && t.have.cover(c.goals[m.Store]) {
			ch.Add, ch.Seen = m.Store, t.seen
			return ch, true
		}
	}
	for _, m := range c.members {
		if m.Store == c.self.Store || m.Target || !c.inSync(m.Store) {
			continue
		}
		if t, heard := c.fresh(m); m.Lost || !missing && heard && t.stopped && c.have.cover(t.have) {
			ch.Drop = m.Store
			return ch, true
		}
	}
	if first := c.members[0]; first.Target && first.Store != c.self.Store && c.inSync(first.Store) {
		ch.Lead = first.Store
		return ch, true
	}
	return ch, false
}

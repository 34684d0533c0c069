package multi

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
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
	m.digest = c.digest()
	return m
}

// MayLeave reports whether a message can be sent: what it says is on the disk. After a crash, others would else have writes that
// this copy does not know, and miss those that it makes in their place.
func (c *Copy) MayLeave(m *Message) bool { return m.place <= c.synced }

// Answer answers a question, if it knows that the other store should have the shard.
func (c *Copy) Answer(m *Message) *Message {
	c.hear(m)
	c.compare(m)
	c.checkOrigin()

	a := c.sign(&Message{number: m.number, to: m.from, behind: m.behind, upTo: m.upTo})
	knows := slices.ContainsFunc(c.members, func(o Member) bool { return o.Store == m.from })
	given, has := c.given[m.from]
	if m.to != c.self.Store || !knows || c.isFromEarlierProcess(m) || c.seen < m.asked || m.behind != "" && !(has && m.upTo.same(given.have)) {
		a.refused, a.behind, a.upTo = true, "", nil
		return a
	}
	lacks := func(o Origin, n replica.Number) bool { return n > m.have.of(o) }
	if m.behind == "" {
		a.upTo = c.have
		isBehind := c.hasForgottenMore(m.have)
		if !isBehind && m.have.cover(c.since) {
			for _, e := range c.recent {
				if lacks(e.Origin, e.Number) && c.isNewest(e) {
					a.entries = append(a.entries, e)
				}
			}
			return a
		}
		// What comes in pieces must be from one moment: a later write may have taken the place of one that the marks name.
		given = frozen{keys: c.keys.Copy(), have: c.have}
		if isBehind {
			given.forgot = c.forgot.highest()
		}
		c.given[m.from] = given
	}

	if a.forgot = given.forgot; a.forgot != 0 { // the asker finds forgotten deletions by the keys that are missing
		lacks = lacksAll
	}
	if a.entries, a.more = walkOver(given.keys, m.behind, lacks, c.limits); !a.more {
		delete(c.given, m.from)
	}
	return a
}

// hear notes what another store has.
func (c *Copy) hear(m *Message) {
	t, have, stopped := c.told[m.from], m.have, m.stopped
	switch {
	case m.seen < t.seen:
		return
	case m.seen == t.seen: // they may come in any order
		have = t.have.with(have)
		stopped = stopped || t.stopped
	}
	c.told[m.from] = told{m.seen, m.me, have, stopped}
}

// Take takes the answer to a question.
func (c *Copy) Take(m *Message) {
	c.hear(m)
	c.checkOrigin() // while the marks still show what the disk has lost
	if c.awaits(m) {
		c.takeEntries(m)
		delete(c.asked, m.from)
	}
	c.compare(m)
	c.checkOrigin()
}

// awaits reports whether a message answers the last question to an in-sync store.
func (c *Copy) awaits(m *Message) bool { return m.number == c.asked[m.from] && c.inSync(m.from) }

// fitsWalk reports whether the entries of an answer can be taken, given the pieces that have come so far.
func (c *Copy) fitsWalk(m *Message) bool {
	switch {
	case m.refused || c.isFromEarlierProcess(m):
		return false
	case m.behind != "":
		return c.walk.from == m.from && c.walk.forgot == m.forgot
	}
	return c.walk.from == 0 || (!m.more && m.forgot == 0) // another store gives the same
}

func (c *Copy) takeEntries(m *Message) {
	if !c.fitsWalk(m) {
		c.Silent(m.from)
		return
	}

	if m.more {
		ch := Change{kind: add, entries: m.entries}
		if m.behind == "" {
			ch.kind = begin
		}
		c.walk, c.clean = walk{m.from, m.entries[len(m.entries)-1].Key, m.upTo, m.forgot}, nil
		c.change(ch)
		return
	}

	obsolete := c.obsolete(m)
	if !c.forgot.cover(m.upTo.at(m.forgot)) { // this copy will lack the same deletions
		c.change(forgotten(m.upTo, m.forgot))
	}

	ch := Change{kind: put, entries: m.entries, have: m.upTo}
	if m.behind != "" {
		ch.kind, c.walk = whole, walk{}
	}
	switch {
	case len(obsolete) > 0:
		c.repair(ch, obsolete)
	case ch.kind == whole || len(m.entries) > 0 || !c.have.cover(m.upTo):
		c.change(ch)
	}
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
	awaitsCheck := c.check.unchecked && !c.knowsRestart(c.members[i])
	return !heard || awaitsCheck || c.shouldCompare(store) || c.Ahead(store) || !c.have.cover(t.have)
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

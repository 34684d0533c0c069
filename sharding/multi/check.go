package multi

import (
	"slices"

	"github.com/pacelinehq/paceline/sharding/replica"
)

// check is what a copy has found out about its disk, which may have been reverted or have lost its last writes. See ADR 118.
type check struct {
	// restarted is set if the content was read from the disk.
	restarted bool
	// unchecked is set while other members may have writes of the copy's origin that the disk has lost.
	unchecked bool
	// lostWrites is set if the disk is known to have lost writes, until that is reported.
	lostWrites bool
}

// IsUnchecked reports whether the copy has restarted, and has not confirmed yet that it has all its own writes. It takes writes
// nevertheless, but as a new origin, which makes the shard's marks longer for good.
func (c *Copy) IsUnchecked() bool { return c.check.unchecked }

// TakeLostWrites reports whether the copy has found, since the last call, that its disk had lost writes.
func (c *Copy) TakeLostWrites() bool {
	lost := c.check.lostWrites
	c.check.lostWrites = false
	return lost
}

// checkOrigin lets a restarted copy continue as the same origin once no member has more of its writes than it has.
func (c *Copy) checkOrigin() {
	if !c.check.unchecked {
		return
	}

	isConfirmed := true
	for _, m := range c.members {
		if m.Store == c.self.Store {
			continue
		}
		t := c.told[m.Store]
		hasMore := t.have.of(c.me) > c.have.of(c.me)
		mayHaveLeft := t.seen > c.seen && t.me == Origin{} // and handed its writes to a member that this copy does not know yet
		c.check.lostWrites = c.check.lostWrites || hasMore
		isConfirmed = isConfirmed && c.knowsRestart(m) && !mayHaveLeft && !hasMore
	}
	c.check.unchecked = !isConfirmed
}

// knowsRestart reports whether a member last spoke by a state that has this process. It takes nothing from an earlier one then.
func (c *Copy) knowsRestart(m Member) bool {
	t, heard := c.fresh(m)
	return heard && t.seen >= c.self.Since
}

// isFromEarlierProcess reports whether the sender of a message has restarted since.
func (c *Copy) isFromEarlierProcess(m *Message) bool {
	return slices.ContainsFunc(c.members, func(o Member) bool { return o.Store == m.from && m.seen < o.Since })
}

// forgetLostRevisions forgets what a member has said before its restart, if it did so by a revision that the cluster has not
// reached. That may be of a history that the cluster has lost, and [Copy.hear] would ignore the new process until then.
func (c *Copy) forgetLostRevisions(members []Member, seen uint64) {
	for _, m := range members {
		hasRestarted := slices.ContainsFunc(c.members, func(old Member) bool { return old.Store == m.Store && old.Since != m.Since })
		if hasRestarted && c.told[m.Store].seen > seen {
			delete(c.told, m.Store)
		}
	}
}

// Obsolete returns the values that [Copy.Take] would drop for an answer, because the sender has deleted them and forgotten the
// deletions. The caller saves them first: a sender whose disk lost writes under release 0.5.0 may never have had them.
func (c *Copy) Obsolete(m *Message) (values []*replica.Entry) {
	for _, e := range c.obsolete(m) {
		if !e.Deleted {
			values = append(values, &e.Entry)
		}
	}
	return values
}

// obsolete returns the entries that the sender of a full walk has had and has no longer, if an answer ends such a walk.
func (c *Copy) obsolete(m *Message) []*Entry {
	if m.forgot == 0 || m.more || !c.awaits(m) || !c.fitsWalk(m) {
		return nil
	}

	all := m.entries
	if m.behind != "" {
		all = slices.Concat(c.next, m.entries)
	}
	// The sender has forgotten nothing above its horizon, so it lacks such an entry only if its marks are wrong.
	return slices.DeleteFunc(c.omitted(all, m.upTo), func(e *Entry) bool { return e.Number > m.forgot })
}

// repair makes the change that ends a full walk, and drops the obsolete entries. The journal gets the result as a shard that is
// written anew, so a crash cannot leave the new marks with the obsolete entries.
func (c *Copy) repair(ch Change, obsolete []*Entry) {
	c.apply(ch)
	for _, e := range obsolete {
		c.forget(e)
		wasDeleted := !e.Deleted && e.At == 0 // the others may merely have been forgotten earlier there
		c.check.lostWrites = c.check.lostWrites || (wasDeleted && c.check.restarted)
	}
	c.trim()

	c.clean = nil
	for !c.Clean() {
		continue
	}
}

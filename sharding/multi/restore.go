package multi

import (
	"slices"

	"github.com/pacelinehq/paceline/sharding/replica"
)

// Restore adds entries of a backup as writes of this copy, and keeps their numbers, which must not descend. after is the
// number of the entry before them, and is below theirs: a mark covers all entries with its number. It may be repeated.
// It returns false if the earlier entries are not here, or if this copy has made later writes.
func (c *Copy) Restore(after replica.Number, list []*replica.Entry) bool {
	if len(list) == 0 {
		return c.hasMark(after)
	}

	last := list[len(list)-1].Number
	if c.hasMark(last) {
		return true
	}
	if !c.hasMark(after) || c.have.of(c.me) > after || list[0].Number <= after {
		return false
	}

	ch := c.mark(0)
	ch.have[0].clock = last
	for _, e := range list {
		ch.entries = append(ch.entries, &Entry{Entry: *e, Origin: ch.me})
	}
	c.change(ch)
	return true
}

func (c *Copy) hasMark(clock replica.Number) bool {
	return clock == 0 || slices.ContainsFunc(c.have, func(m mark) bool { return m.clock == clock })
}

package replica

import (
	"errors"
	"slices"
)

var errBadPage = errors.New("a source of the salvage has sent a page that does not match the query")

// fragmentReader returns a page of a source, with all values in memory.
type fragmentReader = func(source int, q FragmentQuery) (FragmentPage, error)

// Write merges the fragments, and passes to note the changes that make the shard from nothing. read returns a page with its
// values; source is an index into the sources of [PlanSalvage]. Write holds one page of each fragment, and ends at the first error.
func (p SalvagePlan) Write(l Limits, read func(source int, q FragmentQuery) (FragmentPage, error), note func(Change) error) error {
	if err := note(Change{kind: begin, origin: nothing}); err != nil {
		return err
	}
	if err := p.writeCommitted(l, read, note); err != nil {
		return err
	}

	// The tail stays uncommitted, so that a leader which lacks it can undo it.
	for _, tail := range slices.Backward(p.links) {
		if err := p.writeTail(tail, read, note); err != nil {
			return err
		}
	}
	return note(Change{kind: count, epoch: p.epoch, known: p.known})
}

// writeCommitted notes the newest committed entry of each key, which may be a deletion.
func (p SalvagePlan) writeCommitted(l Limits, read fragmentReader, note func(Change) error) error {
	cursors := p.cursors()
	piece := Change{kind: add}
	bytes := 0
	for {
		newest, exists, err := takeNewest(cursors, read)
		if err != nil {
			return err
		}
		if !exists {
			break
		}
		if Number(newest.Number) > p.known { // a table cannot hold such an entry outside its tail
			return errBadPage
		}

		if n := len(piece.entries); n > 0 && (n >= l.Entries || bytes+sizeOf(&newest) > l.Bytes) {
			if err := note(piece); err != nil {
				return err
			}
			piece.entries, bytes = nil, 0
		}
		piece.entries = append(piece.entries, EntryOf(newest, nil))
		bytes += sizeOf(&newest)
	}

	piece.known = p.known
	for _, supplier := range p.links {
		piece.forgot = max(piece.forgot, supplier.Forgot)
	}
	return note(piece)
}

// writeTail notes the entries of a link that are not known to be committed.
func (p SalvagePlan) writeTail(l link, read fragmentReader, note func(Change) error) error {
	q := FragmentQuery{Extent: l.Extent, Part: p.shard, IsTail: true, Above: p.known, UpTo: l.upTo}
	for q.Above < q.UpTo {
		page, err := read(l.source, q)
		if err != nil || len(page.Items) == 0 {
			return err
		}

		last := Number(page.Items[len(page.Items)-1].Number)
		if last <= q.Above {
			return errBadPage
		}
		q.Above = last

		entries, _ := entriesOf(slices.DeleteFunc(page.Items, q.isOfOtherPart), nil)
		if err := note(Change{kind: follow, entries: entries}); err != nil || !page.More {
			return err
		}
	}
	return nil
}

// fragmentCursor reads a fragment in the order of its keys.
type fragmentCursor struct {
	source int
	query  FragmentQuery
	// only has the ranges from which it takes entries; nil for all.
	only   []gap
	items  []item
	isDone bool // no page follows items
}

// cursors returns one for each link, and one for each fragment that may have entries in a gap.
func (p SalvagePlan) cursors() (list []*fragmentCursor) {
	for _, l := range p.links {
		list = append(list, &fragmentCursor{source: l.source, query: FragmentQuery{Extent: l.Extent, Part: p.shard, UpTo: min(l.upTo, p.known)}})
	}
	for _, o := range p.offers {
		if slices.ContainsFunc(p.gaps, func(g gap) bool { return o.Above < g.upTo && o.High > g.above }) {
			list = append(list, &fragmentCursor{source: o.source, query: FragmentQuery{Extent: o.Extent, Part: p.shard, UpTo: o.High}, only: p.gaps})
		}
	}
	return list
}

// fill reads pages until the cursor has an item, or the fragment ends.
func (c *fragmentCursor) fill(read fragmentReader) error {
	for len(c.items) == 0 && !c.isDone {
		page, err := read(c.source, c.query)
		if err != nil {
			return err
		}
		if page.More && page.Last <= c.query.Behind {
			return errBadPage
		}

		c.items = slices.DeleteFunc(page.Items, c.skips)
		c.query.Behind = page.Last
		c.isDone = !page.More
	}
	return nil
}

func (c *fragmentCursor) skips(i item) bool {
	n := Number(i.Number)
	return c.only != nil && !slices.ContainsFunc(c.only, func(g gap) bool { return g.above < n && n <= g.upTo })
}

// takeNewest removes the lowest key from all cursors, and returns its entry with the highest number.
func takeNewest(cursors []*fragmentCursor, read fragmentReader) (newest item, exists bool, err error) {
	for _, c := range cursors {
		if err := c.fill(read); err != nil {
			return item{}, false, err
		}
		if len(c.items) == 0 {
			continue
		}
		if i := c.items[0]; !exists || i.Key < newest.Key || (i.Key == newest.Key && i.Number > newest.Number) {
			newest, exists = i, true
		}
	}

	for _, c := range cursors {
		if len(c.items) > 0 && c.items[0].Key == newest.Key {
			c.items = c.items[1:]
		}
	}
	return newest, exists, nil
}

package multi

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/pacelinehq/paceline/sharding/replica"
)

// Remains is what a damaged log has of its shards. A hole is a part of the log that cannot be read.
type Remains struct {
	shards map[replica.ID]*remnant
	// mayLackStart says that the first changes of a shard may be missing: the log was trimmed, or has had a hole.
	mayLackStart bool
}

// remnant is what is left of one shard: the last state that the log proves, and every write that was found after it.
type remnant struct {
	content
	// isExact says that no change is missing, so the content is a state that the copy really had.
	isExact bool
	// exact are the marks of the last such state. The content's own marks are higher, and may cover lost writes.
	exact marks
	// rewrite has the changes since a begin, while the content is not exact. It replaces the content if it is completed.
	rewrite *content
}

// NewRemains returns the remains of a log before its first change. isUntrimmed says that the log begins with its first record.
func NewRemains(isUntrimmed bool) *Remains {
	return &Remains{shards: map[replica.ID]*remnant{}, mayLackStart: !isUntrimmed}
}

// Replay takes the log's next change.
func (r *Remains) Replay(shard replica.ID, ch Change) {
	m := r.shards[shard]
	if m == nil || ch.kind == drop {
		m = &remnant{content: newContent(), isExact: !r.mayLackStart || ch.kind == drop}
		r.shards[shard] = m
	}

	if m.isExact {
		m.apply(ch)
	} else {
		m.collect(ch.entries, ch.have)
		m.followRewrite(ch)
	}

	if m.isExact {
		m.exact = m.have
	}
	m.forgetOrder()
}

// Hole says that changes may be missing before the next one.
func (r *Remains) Hole() {
	r.mayLackStart = true
	for _, m := range r.shards {
		m.isExact = false
		m.rewrite = nil
		m.collect(m.next, nil) // their last piece may be in the hole
		m.next = nil
		m.forgetOrder()
	}
}

// collect adds writes that follow a hole. The marks rise to cover each of them, because copies exchange writes by their marks.
func (m *remnant) collect(list []*Entry, have marks) {
	m.have = m.have.with(have)
	for _, e := range list {
		if e.Number > m.exact.of(e.Origin) { // rule 3
			m.merge(e)
			m.have = m.have.with(marks{{e.Origin, e.Number}})
		}
	}
}

// followRewrite makes the content exact again once the log has had the whole shard without a hole.
func (m *remnant) followRewrite(ch Change) {
	switch ch.kind {
	case begin:
		m.rewrite = new(newContent())
	case whole: // the pieces had only what the copy lacked
		m.rewrite = nil
	}
	if m.rewrite == nil {
		return
	}

	m.rewrite.apply(ch)
	m.rewrite.forgetOrder()
	if ch.kind == again {
		*m = remnant{content: *m.rewrite, isExact: true}
	}
}

// Shards returns the shards of a keyspace of which anything is left, in order.
func (r *Remains) Shards(keyspace uint64) (list []replica.ID) {
	for id, m := range r.shards {
		if id.Keyspace == keyspace && len(m.have) > 0 {
			list = append(list, id)
		}
	}
	slices.SortFunc(list, func(a, b replica.ID) int { return cmp.Compare(a.Shard, b.Shard) })
	return list
}

// Page is a piece of what a store has of a shard, in the order of the keys. The zero value is an empty last page.
type Page struct {
	entries []*Entry
	more    bool
	// exact are the marks up to which the store is sure to have had every write. have and forgot are those of its content.
	exact, have, forgot marks
}

// Page returns a shard's entries behind a key, which is "" for the first page.
func (r *Remains) Page(shard replica.ID, behind string, most replica.Limits) Page {
	m := r.shards[shard]
	if m == nil {
		return Page{}
	}
	return m.page(behind, m.exact, most)
}

// Page is [Remains.Page] for an intact copy. It may be sent once the copy's notes so far are on the disk (rule 4).
func (c *Copy) Page(behind string) Page { return c.page(behind, c.have, c.limits) }

func (c *content) page(behind string, exact marks, most replica.Limits) Page {
	entries, more := walkOver(c.keys, behind, lacksAll, most)
	return Page{entries: entries, more: more, exact: exact, have: c.have, forgot: c.forgot}
}

// AppendPage encodes a page.
func AppendPage(b []byte, p Page) []byte {
	flags := uint64(0)
	if p.more {
		flags = flagMore
	}

	b = binary.AppendUvarint(b, flags)
	b = appendMarks(b, p.exact)
	b = appendMarks(b, p.have)
	b = appendMarks(b, p.forgot)
	return appendEntries(b, p.entries)
}

// ReadPage decodes what [AppendPage] has made.
func ReadPage(b []byte) (Page, error) {
	r := reader{replica.Reader{B: b}}
	p := Page{more: r.Uint()&flagMore != 0, exact: r.marks(), have: r.marks(), forgot: r.marks(), entries: r.entries()}
	if r.Bad || (p.more && len(p.entries) == 0) {
		return Page{}, errors.New("cannot decode shard page")
	}
	return p, nil
}

// Source returns a store's page behind a key.
type Source func(behind string) (Page, error)

// cursor reads a source. Its marks stay those of the first page: an intact copy may since have taken writes of earlier keys.
type cursor struct {
	source Source
	Page
}

// head returns the next entry; nil at the end.
func (c *cursor) head() *Entry {
	if len(c.entries) == 0 {
		return nil
	}
	return c.entries[0]
}

func (c *cursor) hasKey(key string) bool { return c.head() != nil && c.head().Key == key }

// skip moves behind a key, if that is the next one.
func (c *cursor) skip(key string) error {
	if !c.hasKey(key) {
		return nil
	}
	c.entries = c.entries[1:]
	if len(c.entries) > 0 || !c.more {
		return nil
	}

	next, err := c.source(key)
	if err != nil {
		return err
	}
	if !next.have.cover(c.have) {
		return errors.New("a store has dropped the shard while it was read")
	}
	c.entries, c.more = next.entries, next.more
	c.forgot = c.forgot.with(next.forgot)
	return nil
}

// hasDeleted reports whether the source has had a write, and has forgotten its deletion or expiry since (rule 9).
func (c *cursor) hasDeleted(e *Entry) bool {
	hasHad := e.Number <= c.exact.of(e.Origin)
	mayHaveForgotten := e.Number <= c.forgot.highest()
	return hasHad && mayHaveForgotten && !c.hasKey(e.Key)
}

// Merge passes to note the changes that write a shard anew from what its stores have. It holds one page of each source.
// The changes name no origin, so the copy's next write takes a new one: it may have lost writes of the old one (rule 8).
func Merge(sources []Source, most replica.Limits, note func(Change) error) error {
	cursors := make([]*cursor, len(sources))
	for i, source := range sources {
		first, err := source("")
		if err != nil {
			return err
		}
		cursors[i] = &cursor{source, first}
	}

	for kind := begin; kind == begin || nextWinner(cursors) != nil; kind = add {
		piece, err := mergePiece(cursors, most)
		if err != nil {
			return err
		}
		if err := note(Change{kind: kind, entries: piece}); err != nil {
			return err
		}
	}

	var have, forgot marks
	for _, c := range cursors {
		have = have.with(c.have)
		forgot = forgot.with(c.forgot)
	}
	if len(forgot) > 0 {
		if err := note(forgotten(forgot, forgot.highest())); err != nil {
			return err
		}
	}
	return note(Change{kind: again, have: have})
}

// mergePiece returns the next entries of the merged shard.
func mergePiece(cursors []*cursor, most replica.Limits) (piece []*Entry, err error) {
	for bytes := 0; len(piece) < most.Entries && bytes <= most.Bytes; {
		e := nextWinner(cursors)
		if e == nil {
			break
		}

		if !slices.ContainsFunc(cursors, func(c *cursor) bool { return c.hasDeleted(e) }) {
			piece = append(piece, e)
			bytes += size(e)
		}
		for _, c := range cursors {
			if err := c.skip(e.Key); err != nil {
				return nil, err
			}
		}
	}
	return piece, nil
}

// nextWinner returns the latest write of the lowest key that any cursor has; nil at the end.
func nextWinner(cursors []*cursor) (winner *Entry) {
	for _, c := range cursors {
		e := c.head()
		if e != nil && (winner == nil || e.Key < winner.Key || (e.Key == winner.Key && e.later(winner))) {
			winner = e
		}
	}
	return winner
}

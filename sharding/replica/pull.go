package replica

import (
	"encoding/binary"
	"slices"

	"github.com/pacelinehq/paceline/sharding/logged"
)

// This file is the copy of a reshard, between a source's leader and whoever fills its targets; see ADR 58. The source
// keeps nothing for it: the other side has a [Cursor].

// Pull asks a source for the next entries.
type Pull struct {
	// Since is the number up to which all changes have arrived.
	Since Number
	// Behind is the last key of the previous page, if a walk through all keys is under way.
	Behind string
}

// Page is a source's response to a [Pull].
type Page struct {
	// Entries are the newest committed entries of some keys.
	Entries []*Entry
	// Committed and Forgot are what [Replica.Position] returns.
	Committed, Forgot Number
	// Loss is the last epoch in which the shard may have lost writes.
	Loss uint64
	// UpTo is the number up to which the page completes the changes, if it is from the recent history; else 0.
	UpTo Number
	// Behind is the last key that a walk has looked at; "" at its end.
	Behind string
}

// AppendPage encodes a page. [Reader.Page] takes it again.
func AppendPage(b []byte, p Page) []byte {
	for _, n := range []uint64{uint64(p.Committed), uint64(p.Forgot), p.Loss, uint64(p.UpTo)} {
		b = binary.AppendUvarint(b, n)
	}
	return AppendEntries(AppendText(b, p.Behind), p.Entries)
}

// Page takes a page.
func (r *Reader) Page() (p Page) {
	p.Committed, p.Forgot = Number(r.Uint()), Number(r.Uint())
	p.Loss, p.UpTo = r.Uint(), Number(r.Uint())
	p.Behind = string(r.Bytes())
	p.Entries = r.Entries()
	return p
}

// Pull returns the next committed changes of the keys that are wanted, and how many entries it has looked at. The
// replica must be a settled leader. The page is void while reads lacks a value.
func (r *Replica) Pull(p Pull, isWanted func(key string) bool, reads *logged.Reads) (page Page, examined int) {
	t := r.table
	page = Page{Committed: t.known, Forgot: t.forgot, Loss: r.Loss()}
	if p.Behind == "" && p.Since >= t.known {
		return page, 0
	}

	bytes := 0
	take := func(e item, exists bool) (hasCapacity bool) {
		examined++
		isNeeded := exists && Number(e.Number) > p.Since && (p.Since != 0 || !e.Deleted)
		if isNeeded && isWanted(e.Key) {
			page.Entries = append(page.Entries, EntryOf(e, reads))
			bytes += sizeOf(&e)
		}
		return examined < r.limits.Entries && bytes < r.limits.Bytes
	}

	if p.Behind == "" && p.Since != 0 && p.Since >= t.from {
		page.UpTo = r.pullRecent(p.Since, take)
		return page, examined
	}

	t.ascend(p.Behind, func(e item) bool {
		if e.Key == p.Behind || take(t.committed(e, true)) {
			return true
		}
		page.Behind = e.Key
		return false
	})
	return page, examined
}

// pullRecent offers the committed entries above a number that nothing committed has replaced, and returns how far it came.
func (r *Replica) pullRecent(since Number, take func(e item, exists bool) bool) (upTo Number) {
	for _, e := range r.table.after(since) {
		if e.Number > r.table.known {
			break
		}

		newest, exists := items{r}.Committed(e.Key)
		isCurrent := exists && Number(newest.Number) == e.Number // a later one has its own turn
		if !take(newest, isCurrent) {
			return e.Number
		}
	}
	return r.table.known
}

// WriteMoved is [Replica.Write] for the entries of a page, which keep their revisions and must not be used elsewhere. It leaves
// out the deletions of keys that have no value here.
func (r *Replica) WriteMoved(list []*Entry) {
	list = slices.DeleteFunc(list, func(e *Entry) bool {
		if !e.Deleted {
			return false
		}
		old, exists := r.table.newest(e.Key)
		return !exists || old.Deleted
	})

	for _, e := range list {
		if !e.Deleted {
			e.revision = e.Revision()
		}
	}
	if len(list) > 0 {
		r.Write(list...)
	}
}

// Loss returns the last epoch in which the shard may have lost writes; 0 for none.
func (r *Replica) Loss() uint64 { return max(r.row.Alone, r.row.Anew) }

// KeepHistory keeps the committed entries above a number in order, so that a pull need not look at all keys. Only
// [Replica.DropHistory] bounds their memory.
func (r *Replica) KeepHistory(above Number) {
	r.keeps, r.keepsHistory = above, true
}

// ReleaseHistory undoes KeepHistory.
func (r *Replica) ReleaseHistory() { r.keepsHistory = false }

// Cursor is how far a source has been copied. The zero value is at the beginning.
type Cursor struct {
	next Pull
	// walksTo is the source's commit number at the first page of the walk under way.
	walksTo Number
	// newest is the highest commit number of any page, and loss is that of all pages.
	newest  Number
	loss    uint64
	started bool
}

// Verdict says what to do with a page.
type Verdict int

// The verdicts.
const (
	// Write says that the page's entries must be written to the targets.
	Write Verdict = iota
	// Ignore is for the page of a leader that was deposed.
	Ignore
	// Restart says that the source's keys must be deleted from the targets. The cursor is at the beginning again.
	Restart
)

// Next returns what to ask for.
func (c *Cursor) Next() Pull { return c.next }

// Take moves the cursor behind the response to its last pull.
func (c *Cursor) Take(p Page) Verdict {
	switch {
	case c.started && (p.Loss < c.loss || (p.Loss == c.loss && p.Committed < c.newest)):
		return Ignore
	case c.started && p.Loss != c.loss, c.next.Since != 0 && p.Forgot > c.next.Since:
		*c = Cursor{}
		return Restart
	}

	if c.next.Behind == "" {
		c.walksTo = p.Committed
	}
	c.started, c.newest, c.loss = true, p.Committed, p.Loss

	switch {
	case p.UpTo != 0:
		c.next = Pull{Since: p.UpTo}
	case p.Behind != "":
		c.next.Behind = p.Behind
	default:
		c.next = Pull{Since: c.walksTo}
	}
	return Write
}

// HasCopy reports whether every key has been copied once.
func (c *Cursor) HasCopy() bool { return c.started && (c.next.Since != 0 || c.next.Behind == "") }

// Reaches reports whether the targets have all changes of the source up to a commit number.
func (c *Cursor) Reaches(committed Number, loss uint64) bool {
	return c.started && c.loss == loss && c.next.Behind == "" && c.next.Since >= committed
}

// IsCurrent reports whether the targets have all that was committed when the last page was read.
func (c *Cursor) IsCurrent() bool { return c.Reaches(c.newest, c.loss) }

package replica

import (
	"slices"

	"github.com/pacelinehq/paceline/sharding/keytree"
)

// reusedRecent is the largest capacity that a table keeps for its next writes once it has no recent entries.
const reusedRecent = 8

// table has the keys of a shard, as one replica knows them.
type table struct {
	keys *keytree.Tree
	// known is the number up to which everything is committed, and is here.
	known Number
	// logged is the highest known that a replay of the journal arrives at.
	logged Number
	// forgot is the newest deletion that is no longer here.
	forgot Number
	// epoch is that in which the replica led, or got a whole copy.
	epoch uint64
	// recent has all entries above from, in order. For each that is not known to be committed, replaced has the
	// one before it at the same index.
	recent      []*Entry
	replaced    []*item
	from        Number
	recentBytes int
	pending     int // bytes of those that are not known to be committed
	values      int // how many of the newest entries are no deletions,
	expiring    int // and how many of those expire
	// nominal counts the newest entries with [EntryOverhead], packed with what they would take in the tree, and resident
	// with what they do take there.
	nominal, packed, resident tally
	// kept sums the newest values that expire from [KeptFrom] on.
	kept keptIndex
	// oldestSpot is the oldest record that a spot of the table has ever named; 0 for none.
	oldestSpot uint64
	// sum adds up the scrambled numbers of the newest values. Deletions are left out: each replica forgets them by itself.
	sum uint64
	// lastCommitted is the number of a committed entry: the newest, but for forgotten deletions. Every replica in sync is that far.
	// That is not true of known, which after a split may be the number of another part's entry.
	lastCommitted Number
}

func newTable() *table { return &table{keys: keytree.New()} }

// high is the highest number that the table has seen.
func (t *table) high() Number {
	h := max(t.known, t.from)
	if n := len(t.recent); n > 0 {
		h = max(h, t.recent[n-1].Number)
	}
	return h
}

// newest returns the newest entry of a key, committed or not.
func (t *table) newest(key string) (i item, exists bool) {
	r, exists := t.keys.Get(key)
	if !exists {
		return i, false
	}
	return unpack(r), true
}

// ascend yields the newest entries from a key on, in order. The table must not change meanwhile.
func (t *table) ascend(from string, yield func(item) bool) {
	t.keys.Ascend(from, func(r keytree.Ref) bool { return yield(unpack(r)) })
}

// committed returns the newest entry of a key that is known to be committed, given the result of [table.newest].
func (t *table) committed(i item, exists bool) (item, bool) {
	for exists && Number(i.Number) > t.known {
		before := t.replaced[len(t.recent)-len(t.after(Number(i.Number)-1))]
		if before == nil {
			return item{}, false
		}
		i = *before
	}
	return i, exists
}

// put adds the next entry. One that is here already changes nothing.
func (t *table) put(e *Entry) {
	if e.Number <= t.high() {
		return
	}
	t.replaced = append(t.replaced, t.set(ItemOf(e)))
	t.recent = append(t.recent, e)
	t.recentBytes += e.size()
	t.pending += e.size()
}

// set makes an entry the newest of its key, and returns the one before; nil if there is none.
func (t *table) set(i item) (old *item) {
	t.setIf(&i, func(r keytree.Ref) bool {
		old = new(unpack(r))
		return true
	})
	return old
}

// setIf makes an entry the newest of its key, unless there is one that it must not replace.
func (t *table) setIf(i *item, replaces func(old keytree.Ref) bool) {
	packed := pack(i)
	isSet := t.keys.Set(&packed, func(old keytree.Ref) bool {
		if !replaces(old) {
			return false
		}

		t.count(summaryOf(old), -1)
		return true
	})
	if isSet {
		t.count(summaryOfItem(i), 1)
	}
}

// remove takes the newest entry of a key out of the table.
func (t *table) remove(key string) {
	if r, exists := t.keys.Get(key); exists {
		t.count(summaryOf(r), -1)
		t.keys.Delete(key)
	}
}

// count notes that an entry has become the newest of its key, or is it no longer (-1).
func (t *table) count(e summary, n int) {
	packed, resident := n*(e.length+keytree.Overhead(e.length)), n*(e.resident+keytree.Overhead(e.resident))
	t.nominal.add(e, n*(e.length+EntryOverhead))
	t.packed.add(e, packed)
	t.resident.add(e, resident)
	if e.isDeleted {
		return
	}

	t.values += n
	t.sum += uint64(n) * scramble(e.number)
	if e.at != 0 {
		t.expiring += n
	}
	if e.at >= KeptFrom {
		indexBytes := t.kept.add(e.at, keptBytes{packed, resident})
		t.packed.add(e, indexBytes)
		t.resident.add(e, indexBytes)
	}
}

// place adds a committed entry, in any order.
func (t *table) place(e *Entry) {
	t.lastCommitted = max(t.lastCommitted, e.Number)
	t.setIf(new(ItemOf(e)), func(old keytree.Ref) bool { return Number(old.Number()) < e.Number })
}

// undo takes back the entries above a number, which must not be known to be committed.
func (t *table) undo(to Number) {
	for len(t.recent) > 0 {
		e := t.recent[len(t.recent)-1]
		if e.Number <= to {
			break
		}
		last := len(t.recent) - 1
		prev := t.replaced[last]
		t.recent, t.replaced = t.recent[:last], t.replaced[:last]
		t.recentBytes -= e.size()
		t.pending -= e.size()
		if prev != nil {
			t.set(*prev)
		} else {
			t.remove(e.Key)
		}
	}
	t.recent, t.replaced = slices.Clip(t.recent), slices.Clip(t.replaced) // their ends may belong to another table
}

// commit notes that everything up to a number is committed.
func (t *table) commit(n Number) {
	if n <= t.known {
		return
	}
	for i := len(t.recent) - len(t.after(t.known)); i < len(t.recent) && t.recent[i].Number <= n; i++ {
		t.replaced[i] = nil
		t.lastCommitted = t.recent[i].Number
		t.pending -= t.recent[i].size()
	}
	t.known = n
}

// after returns the recent entries above a number.
func (t *table) after(n Number) []*Entry {
	i, _ := slices.BinarySearchFunc(t.recent, n, func(e *Entry, n Number) int {
		if e.Number <= n {
			return -1
		}
		return 1
	})
	return t.recent[i:]
}

// trim forgets the order of committed entries up to a number, and of more if those that are left
// take more than some bytes.
func (t *table) trim(to Number, most int) {
	n := 0
	for ; n < len(t.recent) && t.recent[n].Number <= t.known && (t.recent[n].Number <= to || t.recentBytes > most); n++ {
		t.recentBytes -= t.recent[n].size()
		t.from = t.recent[n].Number
	}
	clear(t.recent[:n]) // or the array would keep replaced values alive
	if n == len(t.recent) && max(cap(t.recent), cap(t.replaced)) <= reusedRecent {
		t.recent, t.replaced = t.recent[:0], t.replaced[:0]
		return
	}

	t.recent, t.replaced = t.recent[n:], t.replaced[n:]
	if n > 0 && len(t.recent) < cap(t.recent)/4 {
		t.recent, t.replaced = slices.Clone(t.recent), slices.Clone(t.replaced) // let go of the arrays
	}
}

// clone returns a table of its own that has everything up to a number. Nothing is copied
// before one of the two changes.
func (t *table) clone(to Number) *table {
	c := *t
	c.keys, c.recent = t.keys.Copy(), slices.Clip(t.recent)
	c.kept.steps = *t.kept.steps.Copy()
	c.undo(to)
	c.recent, c.replaced = nil, nil
	c.recentBytes, c.pending, c.from = 0, 0, to
	return &c
}

// walk returns the next entries above a number in the order of their keys, beginning behind
// a key, and whether there are more.
func (t *table) walk(behind string, above Number, most Limits) (list []item, more bool) {
	if above >= t.high() { // as for most followers of a new leader
		return nil, false
	}

	bytes := 0
	t.keys.Ascend(behind+"\x00", func(r keytree.Ref) bool { // the first key that can follow
		if Number(r.Number()) <= above {
			return true
		}
		if len(list) == most.Entries || bytes > most.Bytes {
			more = true
			return false
		}

		i := unpack(r)
		list = append(list, i)
		bytes += sizeOf(&i)
		return true
	})
	return list, more
}

// Limits bound what a message has, and what a replica keeps.
type Limits struct {
	// Entries and Bytes are the most that a message has.
	Entries, Bytes int
	// Kept is how many bytes of committed entries are kept in order for followers that are slow.
	Kept int
}

// cut returns as many entries as a message may have. It does not part those of one write.
func (l Limits) cut(list []*Entry) []*Entry {
	bytes := 0
	for i, e := range list {
		if bytes += e.size(); i > 0 && !list[i-1].joined && (i >= l.Entries || bytes > l.Bytes) {
			return list[:i]
		}
	}
	return list
}

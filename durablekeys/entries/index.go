package entries

import (
	"bytes"
	"slices"
	"sort"
	"strings"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// This file replaces the entries that a key has in indexes. They are written with the key's head, and only while it has values.

// IndexChange replaces a key's entries in some indexes.
type IndexChange struct {
	// Indexes are the names of those. A change that isWhole concerns all others too.
	Indexes []string
	isWhole bool
	// entries is sorted by location.
	entries []declared
}

// declared is an index entry that a key shall have.
type declared struct {
	location location
	body     []byte // empty for none, and never nil
}

// NewIndexChange returns the change that leaves only the listed entries in some indexes. It refuses entries that are past the
// limits whatever the key has. Their JSON must be valid. Errors quote none of it.
func NewIndexChange(indexes []string, list []durablekeys.IndexEntry) (*IndexChange, error) {
	if err := checkIndexCount(len(list)); err != nil {
		return nil, err
	}
	for _, index := range indexes {
		if err := CheckIndexName(index); err != nil {
			return nil, fsm.Errorf(fsm.Invalid, "", "", "%v", err)
		}
	}

	c := &IndexChange{Indexes: indexes, entries: make([]declared, 0, len(list))}
	for _, e := range list {
		if err := c.add(e); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// add inserts an entry. A repeat of one counts once, because programs compute entries from their users' lists, such as tags.
func (c *IndexChange) add(e durablekeys.IndexEntry) error {
	if err := CheckIndexName(e.Index); err != nil {
		return fsm.Errorf(fsm.Invalid, "", "", "%v", err)
	}
	at, err := EncodeAt(e.At)
	if err != nil {
		return fsm.Errorf(fsm.Invalid, "", "", "in the index %s, at %v", e.Index, err)
	}

	d := declared{locate(e.Index, at), durablekeys.Shorten(e.Body)}
	if durablekeys.IsNull(d.body) {
		d.body = d.body[:0]
	}

	n, isRepeat := c.find(d.location)
	switch {
	case at == "":
		return fsm.Errorf(fsm.Invalid, "", "", `in the index %s, an entry needs at with at least one element, such as ["ann", 17]; null instead of the entry removes it`, e.Index)
	case len(d.body) > durablekeys.MaxIndexBody:
		return fsm.Errorf(fsm.TooLarge, "", "", "in the index %s, a body has %d bytes; at most %d are allowed, so keep the rest in the key's values",
			e.Index, len(d.body), durablekeys.MaxIndexBody)
	case !isRepeat:
		c.entries = append(c.entries, d)
		copy(c.entries[n+1:], c.entries[n:])
		c.entries[n] = d
	case !bytes.Equal(c.entries[n].body, d.body):
		return fsm.Errorf(fsm.Invalid, "", "", "in the index %s, two entries have the same at and different bodies; add an element that tells them apart", e.Index)
	}
	return nil
}

// find returns where the entry with a location is in the change, or where it would be inserted.
func (c *IndexChange) find(l location) (n int, exists bool) {
	return sort.Find(len(c.entries), func(n int) int { return strings.Compare(l, c.entries[n].location) })
}

// Entries returns those that the change declares, in the order and the spelling of stored ones. They have no key.
func (c *IndexChange) Entries() (list []durablekeys.IndexEntry) {
	for _, d := range c.entries {
		e, _ := entryAt(d.location, string(d.body))
		list = append(list, e)
	}
	return list
}

func checkIndexCount(count int) error {
	if count <= durablekeys.MaxIndexEntries {
		return nil
	}
	return fsm.Errorf(fsm.TooLarge, "", "", "the key would have more than %d entries in all its indexes together; spread them over more keys", durablekeys.MaxIndexEntries)
}

// removeAll is the change for a key without values.
var removeAll = &IndexChange{isWhole: true}

// indexGrowth is what a write does to a key's index entries.
type indexGrowth struct {
	// count and bytes are negative if it frees more than it stores. The bytes are those of locations and bodies.
	count, bytes int
	stores       bool
}

// planIndex appends the edits for a change, which may be nil, and gives the head its new list. The head must already count the
// key's new values. A key that neither has nor gets entries costs no lookup.
func (k *key) planIndex(edits []edit, c *IndexChange) ([]edit, error) {
	declares := c != nil && len(c.entries) > 0
	if k.head.count == 0 && declares {
		return nil, fsm.Errorf(fsm.Invalid, "", "", "the key would have index entries but no values, and entries end with their key's last value; store a value too")
	}
	if k.head.count == 0 {
		c = removeAll
	}
	if c == nil || (k.head.list == "" && !declares) {
		return edits, nil
	}

	old, err := k.loadLocations()
	if err != nil {
		return nil, err
	}

	next := make([]location, 0, len(old)+len(c.entries))
	for _, l := range old {
		_, isDeclared := c.find(l)
		switch {
		case isDeclared:
		case c.isWhole || slices.Contains(c.Indexes, indexOf(l)):
			edits = k.planIndexEntry(edits, l, nil, true)
		default:
			next = append(next, l)
		}
	}
	for _, d := range c.entries {
		_, isListed := slices.BinarySearch(old, d.location)
		edits = k.planIndexEntry(edits, d.location, d.body, isListed)
		next = append(next, d.location)
	}

	slices.Sort(next)
	if !slices.Equal(old, next) {
		edits = k.planList(edits, next)
	}
	return edits, checkIndexCount(len(next))
}

// planIndexEntry appends the edit that gives an entry a body, or deletes it for nil. An unchanged entry needs none.
func (k *key) planIndexEntry(edits []edit, l location, body []byte, isListed bool) []edit {
	name := k.indexEntryName(l)
	size, exists, isEqual := 0, false, false
	if isListed {
		size, exists, isEqual = k.shard.Compare(name, body)
	}
	if (body != nil && isEqual) || (body == nil && !exists) {
		return edits
	}

	if exists {
		k.indexGrowth.count--
		k.indexGrowth.bytes -= len(l) + size
	}
	if body != nil {
		k.indexGrowth.count++
		k.indexGrowth.bytes += len(l) + len(body)
		k.indexGrowth.stores = true
	}
	return append(edits, edit{name, body})
}

func (k *key) indexEntryName(l location) string { return indexKind + l + tagOf(k.name) }

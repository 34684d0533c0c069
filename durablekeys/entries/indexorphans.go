package entries

import "strings"

// Orphans finds the index entries and the long lists that their keys do not know. Only a shard that has lost a write in the
// middle of its log has any. No reply, deletion or erasure would ever remove them, so a salvage leaves them out.
type Orphans struct {
	// lists has what the heads have as their lists, by the heads' names.
	lists map[string]string
	// stored has the long lists, and the names of the index entries.
	stored map[string]string
}

// NewOrphans returns a search for one shard.
func NewOrphans() *Orphans {
	return &Orphans{lists: map[string]string{}, stored: map[string]string{}}
}

// Add notes an entry of the shard that is not deleted. They may come in any order.
func (o *Orphans) Add(name, value string) {
	switch {
	case IsIndexEntry(name):
		o.stored[name] = ""
	case strings.HasPrefix(name, indexKind):
		o.stored[name] = value
	case strings.HasPrefix(name, headKind):
		if h, err := decodeHead(value); err == nil && h.list != "" {
			o.lists[name] = h.list
		}
	}
}

// Names returns those of the orphans, once the search has all entries of the shard.
func (o *Orphans) Names() map[string]bool {
	orphans := map[string]bool{}
	for name := range o.stored {
		orphans[name] = true
	}

	for name, list := range o.lists {
		k := key{name: name}
		if list == listIsApart {
			list = o.stored[k.longListName()]
			delete(orphans, k.longListName())
		}

		locations, _ := parseList(list) //nolint:errcheck // a damaged list has no entries
		for _, l := range locations {
			delete(orphans, k.indexEntryName(l))
		}
	}
	return orphans
}

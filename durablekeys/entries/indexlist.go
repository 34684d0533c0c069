package entries

import (
	"math"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// A key finds its index entries by the list of their locations, in order and each with its length. A short list is a part of
// the head, which each write replaces anyway. A long one would make all those writes large, so it is stored apart:
//
//	z{KEY}    the list

const (
	maxShortList = math.MaxUint8
	// listIsApart is what the head has instead of a long list. No location is empty.
	listIsApart = "\x00"
)

func (k *key) longListName() string { return indexKind + tagOf(k.name) }

// loadLocations returns those of the key's index entries, in order.
func (k *key) loadLocations() ([]location, error) {
	list := k.head.list
	if list == listIsApart {
		list, _ = k.shard.Get(k.longListName()) // a lost list must not keep the key from being repaired
	}
	return parseList(list)
}

func parseList(list string) (locations []location, err error) {
	in := replica.Reader{B: []byte(list)}
	for len(in.B) > 0 {
		size := len(in.Bytes())
		end := len(list) - len(in.B)
		locations = append(locations, list[end-size:end])
	}
	if in.Bad {
		return nil, errDamaged()
	}
	return locations, nil
}

// planList gives the key a list, and appends the edit that a long one needs.
func (k *key) planList(edits []edit, locations []location) []edit {
	list := make([]byte, 0, maxShortList)
	for _, l := range locations {
		list = replica.AppendText(list, l)
	}

	if len(list) > maxShortList {
		k.head.list = listIsApart
		return append(edits, edit{k.longListName(), list})
	}
	if k.head.list == listIsApart {
		edits = append(edits, edit{name: k.longListName()})
	}
	k.head.list = string(list)
	return edits
}

// readIndexEntries returns the key's index entries. It leaves out damaged ones, which must not hide the key's values.
func (k *key) readIndexEntries() (list []durablekeys.IndexEntry) {
	locations, _ := k.loadLocations() //nolint:errcheck // a damaged list has no entries
	for _, l := range locations {
		name := k.indexEntryName(l)
		body, exists := k.shard.Get(name)
		if e, err := ParseIndexEntry(name, body); exists && err == nil {
			list = append(list, e)
		}
	}
	return list
}

package replica

import "github.com/pacelinehq/paceline/sharding/internal/keytree"

// packed returns an entry as a table's tree stores it.
func (e *Entry) packed() keytree.Entry {
	return keytree.Entry{
		Key: e.Key, Value: e.Value, Number: uint64(e.Number), At: e.At, Deleted: e.Deleted,
		Marked: e.joined, Extra: [2]uint64{uint64(e.revision)},
	}
}

// unpack returns a new copy of an entry of a table's tree.
func unpack(r keytree.Ref) *Entry {
	e := r.Entry()
	return &Entry{
		Key: e.Key, Value: e.Value, Number: Number(e.Number), At: e.At, Deleted: e.Deleted,
		joined: e.Marked, revision: Number(e.Extra[0]),
	}
}

// summary is what a table counts of an entry. Reading it from the tree allocates nothing.
type summary struct {
	number             Number
	length             int // of the key and the value
	isDeleted, hasTime bool
}

func (e *Entry) summary() summary {
	return summary{e.Number, len(e.Key) + len(e.Value), e.Deleted, e.At != 0}
}

func summaryOf(r keytree.Ref) summary {
	return summary{Number(r.Number()), r.Length(), r.Deleted(), r.At() != 0}
}

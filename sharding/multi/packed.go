package multi

import (
	"github.com/pacelinehq/paceline/sharding/keytree"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// packed returns an entry as the tree stores it.
func (e *Entry) packed() keytree.Entry {
	return keytree.Entry{
		Key: e.Key, Value: e.Value, Number: uint64(e.Number), At: e.At, Deleted: e.Deleted,
		Extra: [2]uint64{e.Origin.Store, e.Origin.Since},
	}
}

// unpack returns a new copy of an entry of the tree.
func unpack(r keytree.Ref) *Entry {
	e := r.Entry()
	return &Entry{
		Entry:  replica.Entry{Key: e.Key, Value: e.Value, Number: replica.Number(e.Number), At: e.At, Deleted: e.Deleted},
		Origin: Origin{e.Extra[0], e.Extra[1]},
	}
}

// header returns an entry of the tree without its key and value, which spares their copy.
func header(r keytree.Ref) Entry {
	origin := r.Extra()
	return Entry{
		Entry:  replica.Entry{Number: replica.Number(r.Number()), At: r.At(), Deleted: r.Deleted()},
		Origin: Origin{origin[0], origin[1]},
	}
}

package storetest

import (
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
)

// Reshard gives a keyspace a layout, and returns after the switch.
func (w *World) Reshard(keyspace string, to fsm.Layout) {
	w.t.Helper()
	current := func() *fsm.Keyspace {
		k, _ := w.State().Keyspaces.Get(keyspace)
		return k
	}

	to = current().CompleteLayout(to)
	w.Must(sharding.BeginReshard(current(), to))
	w.Until("the reshard ends", func() bool { return !current().IsResharding() })
	if k := current(); !k.Layout().Equal(to) {
		w.t.Errorf("the layout is %+v after %+v", k.Layout(), k.Reshard)
	}
}

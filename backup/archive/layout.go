package archive

import (
	"encoding/json"
	"io"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// A keyspace that is resharded while it is saved has several sections. Only the last one counts:
//
//	keyspace/NAME (aborted) | layout/NAME | keyspace/NAME
//
// From feature level 16, the data of durable keys may also begin again later, and after a complete section.

// maxLayout bounds the section of a layout.
const maxLayout = 4 << 20

// WriteLayout withdraws the last section of a keyspace, and announces another one in the keyspace's present layout, which may be the same.
func (w *Writer) WriteLayout(k *fsm.Keyspace) error {
	return w.Section(layout+k.Name, func() error { return json.NewEncoder(w).Encode(k.StoredLayout()) })
}

// readLayout reads the section of a layout. aborted is the section before it, if that was aborted, and isSeen says that the
// keyspace has had one.
func (v *verifier) readLayout(keyspace, aborted string, isSeen bool) error {
	raw, err := io.ReadAll(io.LimitReader(v.r, maxLayout))
	if err != nil {
		return v.r.unreadable()
	}

	var l fsm.StoredLayout
	k, exists := v.State.Keyspaces.Get(keyspace)
	isInPlace := aborted == Keyspace+keyspace || (isSeen && exists && k.IsDurableData())
	if !isInPlace || json.Unmarshal(raw, &l) != nil {
		return errDamaged("the layout of keyspace %.100q is out of place, or does not decode", keyspace)
	}

	v.found = slices.DeleteFunc(v.found, func(p client.BackupPart) bool { return p.Name == Keyspace+keyspace })
	if v.layouts == nil {
		v.layouts = map[string][]fsm.StoredLayout{}
	}
	v.layouts[keyspace] = append(v.layouts[keyspace], l)
	return nil
}

// Keyspace returns a keyspace of the state, in the layout in which its keys were saved.
func (c *Contents) Keyspace(name string) (*fsm.Keyspace, bool) {
	k, exists := c.State.Keyspaces.Get(name)
	later := c.layouts[name]
	if !exists || len(later) == 0 {
		return k, exists
	}

	last := later[len(later)-1]
	k = k.WithLayout(last.Layout)
	k.FirstShards = last.FirstShards
	return k, true
}

// SkipToKeyspace moves to the section that has the keys of a keyspace. c is what [Verify] has returned for the file.
func (r *Reader) SkipToKeyspace(c *Contents, name string) error {
	for r.sections[Keyspace+name] <= len(c.layouts[name]) {
		if err := r.SkipTo(Keyspace + name); err != nil {
			return err
		}
	}
	return nil
}

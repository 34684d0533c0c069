package entries

import (
	"bytes"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// write raises the revision even if nothing else changes: an earlier write with an unknown outcome must not apply after it.
// index may be nil.
func (k *key) write(c durablekeys.Change, index *IndexChange) error {
	if c.Revision != k.head.revision {
		return fsm.Errorf(fsm.StaleRevision, "", "", "the key has revision %d, not %d: another write was first", k.head.revision, c.Revision).
			WithHint("read the key again, and retry")
	}

	k.head.revision++
	if err := k.changeAlarm(c.Alarm); err != nil {
		return err
	}

	var few [4]edit
	edits, stores := k.plan(few[:0], c.Values)
	if err := CheckSize(k.head.count, k.head.bytes); err != nil {
		return err
	}
	edits, err := k.planIndex(edits, index)
	if err != nil {
		return err
	}
	if err := k.save(); err != nil {
		return err
	}

	for _, e := range edits {
		if e.json == nil {
			k.shard.Delete(e.name)
		} else {
			k.shard.Put(e.name, string(e.json))
		}
	}

	setsAlarm := k.head.alarm.id != 0 && k.head.alarm.id != k.was.alarm.id
	removes := k.head.count < k.was.count || k.indexGrowth.count < 0 || (k.head.alarm.id == 0 && k.was.alarm.id != 0)
	k.result.IsUpkeep = removes && !stores && !k.indexGrowth.stores && !setsAlarm
	return nil
}

// CheckSize refuses a key with so many values, whose names and JSON take so many bytes.
func CheckSize(count, bytes int) error {
	if count <= durablekeys.MaxValues && bytes <= durablekeys.MaxSize {
		return nil
	}
	return fsm.Errorf(fsm.TooLarge, "", "", "the key would have %d values of %d bytes; at most %d values and %d bytes are allowed",
		count, bytes, durablekeys.MaxValues, durablekeys.MaxSize).WithHint("delete values, or spread them over more keys")
}

// maxRepeatedKey is how many bytes the key may take in the entries of a write, each of which repeats it. Beyond that, a write
// skips the values that it only spells differently: the edits of a whole read might not fit into one request of the store.
const maxRepeatedKey = 1 << 20

// isRespelled reports whether a value differs from that of an entry only in white space and escapes.
func (k *key) isRespelled(name string, json []byte) bool {
	old, _ := k.shard.Get(name)
	return bytes.Equal(durablekeys.Shorten([]byte(old)), durablekeys.Shorten(json))
}

// edit is a change of a stored entry.
type edit struct {
	name string
	json []byte // nil for a deletion
}

// plan counts values into the head, and appends the edits of their entries. It also reports whether any stores a value.
// Values that are written back unchanged need no edit.
func (k *key) plan(edits []edit, values []durablekeys.Value) (_ []edit, stores bool) {
	keepsSpellings := len(values)*len(k.name) > maxRepeatedKey
	for _, v := range values {
		name := k.valueName(v.Name)
		size, exists, isEqual := k.shard.Compare(name, v.JSON)
		if isEqual || (!exists && len(v.JSON) == 0) {
			continue
		}
		if keepsSpellings && exists && v.JSON != nil && k.isRespelled(name, v.JSON) {
			continue
		}

		if exists {
			k.head.count--
			k.head.bytes -= len(v.Name) + size
		}
		if v.JSON != nil {
			k.head.count++
			k.head.bytes += len(v.Name) + len(v.JSON)
			stores = true
		}
		edits = append(edits, edit{name, v.JSON})
	}
	return edits, stores
}

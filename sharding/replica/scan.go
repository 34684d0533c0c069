package replica

import (
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/sharding/keytree"
)

// ScanNewestValues yields the newest values that have a prefix, from a key on, in order. They may never be committed. Its cost
// does not depend on the committed deletions between them.
//
// What it has yielded is final once the entry restsOn is committed: that covers the values, and the deletions that it has passed.
func (v items) ScanNewestValues(from, prefix string, yield func(item) bool) (restsOn uint64) {
	hasPassed := v.r.table.keys.AscendValues(from, func(ref keytree.Ref) bool {
		if !ref.HasPrefix(prefix) {
			return false
		}

		restsOn = max(restsOn, ref.Number())
		return yield(unpack(ref))
	})

	if hasPassed {
		restsOn = max(restsOn, uint64(v.r.table.pendingDeletion(prefix)))
	}
	return restsOn
}

// pendingDeletion returns the newest deletion with a prefix that is not known to be committed; 0 for none.
func (t *table) pendingDeletion(prefix string) Number {
	for _, e := range slices.Backward(t.after(t.known)) {
		if e.Deleted && strings.HasPrefix(e.Key, prefix) {
			return e.Number
		}
	}
	return 0
}

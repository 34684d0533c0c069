package backup

import (
	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
)

// keepReceipts converts the receipts from before feature level 17 in a page of durable keys. Otherwise the time since the backup
// would count as their age, and a client's repeat would run again.
func keepReceipts(k *fsm.Keyspace, page *archive.Page) {
	if !k.IsDurable() {
		return
	}

	for n := range page.Entries {
		e := &page.Entries[n]
		e.Value, e.Expires = entries.KeepReceipt(e.Key, e.Value, e.Expires)
	}
}

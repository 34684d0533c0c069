package entries

import (
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

// Countable is the newest entries of a shard.
type Countable interface {
	Get(name string) (value string, exists bool)
	// Scan yields the entries that have a prefix, from a name on, in order.
	Scan(from, prefix string, yield func(name, value string) bool)
	// Count returns the number of entries from a name up to another, which is left out.
	Count(from, to string) int
	// Bytes returns about how much memory those entries take.
	Bytes(from, to string) int
	// ResidentBytes is Bytes for entries that never stay on the disk. It need not visit each.
	ResidentBytes(from, to string) int
}

// Count counts a shard's keys, receipts, waiting messages, late alarms, pauses and index entries by the names of their entries.
func Count(shard Countable, now time.Time) durablekeys.Counts {
	countKind := func(kind string) int { return shard.Count(kind+"{", kind+"|") } // "|" follows "{"
	measureKind := func(kind string) int { return shard.Bytes(kind+"{", kind+"|") }
	firstOnTime := alarmKind + timeText(now.Add(-durablekeys.LateAfter).UnixMilli())

	return durablekeys.Counts{
		Keys:       countKind(headKind) - countEmptiedHeads(shard),
		Messages:   countKind(messageKind),
		LateAlarms: shard.Count(string(FirstAlarm), firstOnTime),
		PausedKeys: CountPauses(shard),
		Tasks:      countKind(taskKind),

		Receipts:     durablekeys.Size{Count: countKind(receiptKind) + countKind(receivedKind), Bytes: measureKind(receiptKind) + measureKind(receivedKind)},
		MessageBytes: measureKind(messageKind),
		IndexEntries: MeasureIndexes(shard),
	}
}

// MeasureIndexes returns the size of a shard's index entries, without visiting each.
func MeasureIndexes(shard Countable) durablekeys.Size {
	return durablekeys.Size{Count: shard.Count(FirstIndexEntry, AfterIndexEntries), Bytes: shard.ResidentBytes(FirstIndexEntry, AfterIndexEntries)}
}

// countEmptiedHeads counts the heads that stay only until their old values are swept. Each has a cleanup.
func countEmptiedHeads(shard Countable) (count int) {
	if shard.Count(cleanupKind+"{", cleanupKind+"|") == 0 { // a scan would pass the deleted cleanups of every key of an import
		return 0
	}

	shard.Scan(cleanupKind+"{", cleanupKind+"{", func(name, _ string) bool {
		stored, _ := shard.Get(headKind + name[len(cleanupKind):])
		if h, err := decodeHead(stored); err == nil && h.isEmpty() {
			count++
		}
		return true
	})
	return count
}

package store

import "github.com/pacelinehq/paceline/fsm"

// NeedsRecentReports reports whether a store that uses so much of its limit asks all its peers at each poll.
func NeedsRecentReports(st *fsm.State, bytes, limit int64) bool {
	e := &engine{memory: &memory{limit: limit}}
	e.memory.bytes.Store(bytes)
	e.memory.peers.Store(&peers{})
	return e.needsRecentReports(st)
}

// FirstIdlePoll returns the stores that are asked first, of those from 1 to count. All but one have reported.
func FirstIdlePoll(count, unreported uint64) (asked []uint64) {
	var all []*fsm.Store
	reports := map[uint64]peer{}
	for number := uint64(1); number <= count; number++ {
		all = append(all, &fsm.Store{Number: number})
		reports[number] = peer{}
	}
	delete(reports, unreported)

	for _, store := range new(polls).next(all, reports) {
		asked = append(asked, store.Number)
	}
	return asked
}

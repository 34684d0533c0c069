package store

import "github.com/pacelinehq/paceline/fsm"

// NeedsRecentReports reports whether a store that uses so much of its limit asks all its peers at each poll.
func NeedsRecentReports(st *fsm.State, bytes, limit int64) bool {
	m := &memory{limit: limit}
	m.bytes.Store(bytes)
	m.peers.Store(&peers{})
	return m.needsRecentReports(st)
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

	for _, store := range new(polls).next(all, reports, 0) {
		asked = append(asked, store.Number)
	}
	return asked
}

// Poller returns a function that makes one pass, given this store's bytes and those that each other store has
// reported. It returns the numbers of the stores that are asked.
func Poller() func(own int64, others []int64) []uint64 {
	var p polls
	return func(own int64, others []int64) (asked []uint64) {
		var all []*fsm.Store
		reports := map[uint64]peer{}
		for n, bytes := range others {
			all = append(all, &fsm.Store{Number: uint64(n)})
			reports[uint64(n)] = peer{Bytes: bytes}
		}

		for _, store := range p.next(all, reports, own) {
			asked = append(asked, store.Number)
		}
		return asked
	}
}

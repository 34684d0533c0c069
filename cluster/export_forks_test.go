package cluster

import (
	"context"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/fsm"
)

// DeniesOwnHistory applies entries, and reports whether the node then calls one of them lost. byState is its response to
// a node that has only the state. byLog is that to a node that has only the log, once its own log is gone.
func DeniesOwnHistory(t *testing.T, entries ...fsm.Entry) (byState, byLog bool) {
	a, last := offlineApplier(), uint64(len(entries))
	newHistory := func() history {
		return history{&logStore{LogStore: raft.NewInmemStore(), snaps: raft.NewInmemSnapshotStore()}, &a.spans}
	}
	withLog, withoutLog := newHistory(), newHistory()
	for k, e := range entries {
		l := &raft.Log{Index: uint64(k + 1), Term: 1, Data: e.Encode()}
		if err := withLog.logs.LogStore.StoreLog(l); err != nil {
			t.Fatal(err)
		}
		a.apply([]*raft.Log{l})
	}

	denies := func(h history, asked []entryID) bool {
		found, err := h.find(asked, last)
		if err != nil {
			t.Fatal(err)
		}
		return slices.ContainsFunc(found, finding.isLost)
	}
	return denies(withLog, withoutLog.newest(a.State(), last)), denies(withoutLog, withLog.commands(1, last, 0, maxCompared))
}

// NewGivesUp returns a function that reports whether a node follows a leader after another comparison has timed out.
func NewGivesUp() func(leader string) bool {
	g := &forkGuard{}
	return func(leader string) bool {
		return g.givesUp(clearance{leaderID: leaderID{name: leader}}, context.DeadlineExceeded)
	}
}

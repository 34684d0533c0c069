package cluster

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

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
		return slices.ContainsFunc(h.find(asked, last), finding.isLost)
	}
	return denies(withLog, withoutLog.newest(a.State(), last)), denies(withoutLog, withLog.commands(1, last, 0, maxCompared))
}

// NewGivesUp returns a function that reports whether a node follows a leader after another comparison has timed out.
func NewGivesUp() func(leader string) bool {
	g := &forkGuard{}
	return func(leader string) bool {
		return g.givesUp(clearance{name: leader}, context.DeadlineExceeded)
	}
}

// Comparison is a [forkGuard] of a node with one applied entry, whose calls to n2 end when the test says so.
type Comparison struct {
	guard  *forkGuard
	errors chan error
}

// NewComparison returns that guard.
func (f *Fake) NewComparison() Comparison {
	newHealer(f.p, f, f, nobody{}).applier.apply([]*raft.Log{{Index: 1, Term: 1, Data: (&fsm.Entry{Time: time.Now()}).Encode()}})
	files := &raftFiles{logs: &logStore{LogStore: raft.NewInmemStore(), snaps: raft.NewInmemSnapshotStore()}}
	c := Comparison{newForkGuard(f.p, f, files, f), make(chan error)}

	f.Change(func(w *World) {
		w.Others["n2"].serve = func(ctx context.Context, _ []byte) ([]byte, error) {
			select {
			case err := <-c.errors:
				return nil, err
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
	})
	return c
}

// Hear passes a heartbeat to the guard.
func (c Comparison) Hear(leader string, term uint64) {
	c.guard.clearSoon(leaderID{leader, term})
	synctest.Wait()
}

// Fail ends the call to n2.
func (c Comparison) Fail(err error) {
	c.errors <- err
	synctest.Wait()
}

// Yields reports whether the node would ask for no votes.
func (c Comparison) Yields(isOrdered bool) bool { return c.guard.yields(isOrdered) }

// Follows reports whether Raft may hear a leader.
func (c Comparison) Follows(leader string, term uint64) bool {
	return c.guard.isCleared(leaderID{leader, term})
}

// KeepFork records the node's last applied entry as lost, like releases up to 0.7.0.
func (c *Cluster) KeepFork() error {
	applied := c.consensus.forks.history().newest(c.State(), 0)[0]
	return c.self.save(func(id *identity) { id.Fork = applied })
}

// HasDiscardedLog reports whether the node still votes by a log that it has discarded.
func (c *Cluster) HasDiscardedLog() bool { return c.self.identity().Discarded.isSet() }

// AppendUncommitted adds entries of the last term to the log of a stopped node.
func AppendUncommitted(cfg Config, count int) error {
	stores, err := NewDirStorage(cfg.DataDir, cfg.LogStore, cfg.Logger).Open()
	if err != nil {
		return err
	}

	var last raft.Log
	index, err := stores.Log.LastIndex()
	err = errors.Join(err, stores.Log.GetLog(index, &last))

	var tail []*raft.Log
	for k := range uint64(count) {
		tail = append(tail, &raft.Log{Index: index + 1 + k, Term: last.Term, Data: (&fsm.Entry{}).Encode()})
	}
	return errors.Join(err, stores.Log.StoreLogs(tail), stores.Close())
}

// SaveOnce saves the node's state as lost, unless the node counts it as saved.
func (c *Cluster) SaveOnce() error {
	g := c.consensus.forks
	if g.isSaved() {
		return nil
	}
	return g.save(Loss{To: c.State().Index(), State: c.State(), IsCommitted: true})
}

// DiscardLog restarts the node with an empty log and without an admission, like the loser of a fork.
func (c *Cluster) DiscardLog() error {
	end := c.consensus.lastEntry()
	return c.admission.startAnew(discardedLog{Last: end.index, FloorTerm: end.term, FloorIndex: end.index})
}

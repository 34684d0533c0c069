package cluster_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/safeguard"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// replacedTail is a fleet whose former leader is down with uncommitted entries, which the others' snapshots have replaced.
// A non-voter is down too, and lacks everything since then.
type replacedTail struct {
	*fleet
	former, away *node
}

// newReplacedTail lets the uncommitted entries end some entries after the snapshot.
func newReplacedTail(t *testing.T, store option, overhang int) replacedTail {
	withoutHealing := func(c *cluster.Config) { c.Timing.Digest = time.Hour }
	f := running(t, 3, store, withoutHealing)
	former, others := f.leader(), f.followers()
	away := f.add(3, store, withoutHealing, func(c *cluster.Config) { c.NonVoter = true })
	f.start(away)
	mustPut(t, former.Cluster, "shared")
	f.allSee("shared")
	synctest.Sleep(5 * time.Second)
	f.killAll()
	shared := former.CommitIndex()

	for _, n := range others {
		n.cfg.Timing.TrailingLogs = 1
	}
	f.goOnWithout(others[0], others[1], 80) // more than one append holds
	synctest.Sleep(5 * time.Second)
	for _, n := range others {
		must(t, n.SnapshotNow())
	}
	f.changeLeaders(1) // the last leader has an append ready, with entries from before the snapshot

	snapshot, err := f.leader().SnapshotIndex()
	must(t, err)
	must(t, cluster.AppendUncommitted(former.cfg, int(snapshot-shared)+overhang))
	return replacedTail{f, former, away}
}

// wantWholeState lets the former leader lead again, and the non-voter catch up from it.
func (f replacedTail) wantWholeState() {
	sees(f.t, f.former, "new79")
	f.transferTo(f.former.name, f.leader)
	mustPut(f.t, f.former.Cluster, "after")

	f.start(f.away)
	sees(f.t, f.away, "after")
	for k := range 80 {
		if name := fmt.Sprint("new", k); !f.away.State().Templates.Has(name) {
			f.t.Fatalf("%s lacks the acknowledged write %s", f.away.name, name)
		}
	}
}

func TestALeaderSendsNoEntryThatItsSnapshotHasReplaced(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, overhang := range map[string]int{"before": -1, "at": 0, "after": 20} {
		t.Run("the tail ends "+name+" the snapshot", func(t *testing.T) {
			eachStore(t, func(t *testing.T, store option) {
				f := newReplacedTail(t, store, overhang)
				f.start(f.former)
				f.wantWholeState()

				first, err := f.former.FirstStoredIndex()
				if snapshot, _ := f.former.SnapshotIndex(); err != nil || first != snapshot+1 {
					t.Errorf("the stored log begins at %d, and the snapshot ends at %d: %v", first, snapshot, err)
				}
			})
		})
	}
}

func TestACrashAfterAnInstalledSnapshotRevivesNoEntry(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, overhang := range map[string]int{"at": 0, "after": 20} {
		t.Run("the tail ends "+name+" the snapshot", func(t *testing.T) {
			eachStore(t, func(t *testing.T, store option) {
				f := newReplacedTail(t, store, overhang)
				source := f.leader()
				f.kill(source)
				must(t, cluster.CopySnapshot(f.former.cfg, source.cfg))

				f.start(source, f.former)
				f.wantWholeState()
			})
		})
	}
}

// Release 0.8.0 has appended to the replaced entries. After a later snapshot, the log no longer shows that.
func TestALogThatAnOlderReleaseHasContinuedSendsNoReplacedEntry(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, hasLaterSnapshot := range []bool{false, true} {
		t.Run(fmt.Sprint("later snapshot ", hasLaterSnapshot), func(t *testing.T) {
			eachStore(t, func(t *testing.T, store option) {
				f := newReplacedTail(t, store, 20)
				f.former.cfg.Omit = safeguard.LogFloor
				f.start(f.former)
				mustPut(t, f.leader().Cluster, "continued")
				sees(t, f.former, "continued")
				if hasLaterSnapshot {
					must(t, f.former.SnapshotNow())
				}

				f.kill(f.former)
				f.former.cfg.Omit = 0
				f.start(f.former)
				f.wantWholeState()
			})
		})
	}
}

func TestARestartKeepsTheEntriesThatTheNodeHasApplied(t *testing.T) {
	eachStore(t, func(t *testing.T, store option) {
		f := running(t, 1, store)
		n := f.leader()
		putMany(t, n.Cluster, "t", 5)
		must(t, n.SnapshotNow())

		f.kill(n)
		f.start(n)
		if entries := n.CommittedEntries(); len(entries) == 0 || entries[0].Index != 1 {
			t.Errorf("the log has %d entries, and lacks the first", len(entries))
		}
	})
}

// The node may have diverged because of the entries that it has applied.
func TestHealingHidesTheEarlierEntries(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := running(t, 3)
		n := f.followers()[0]
		mustPut(t, n.Cluster, "before")
		before := n.State().Index()
		n.Diverge(withTemplate("wrong"))

		f.until("the entries are hidden", func() bool {
			entries := n.CommittedEntries()
			return len(entries) == 0 || entries[0].Index > before
		})
	})
}

func TestMessagesBelowTheFloor(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := newReplacedTail(t, func(*cluster.Config) {}, 20)
		old := f.former.State()
		f.start(f.former)
		sees(t, f.former, "new79")
		leader := f.leader()
		term, _ := leader.Leads()
		snapshot, err := f.former.SnapshotIndex()
		must(t, err)

		for name, c := range map[string]struct {
			index, term uint64
			want        bool
		}{
			"an entry that the snapshot holds":         {old.Index(), old.Term(), true},
			"an entry that is newer than the snapshot": {old.Index(), term, false},
			"another entry at the snapshot's index":    {snapshot, old.Term(), false},
		} {
			req := raft.AppendEntriesRequest{Term: term, PrevLogEntry: c.index, PrevLogTerm: c.term}
			if got := f.former.ReceiveAppend(within(t), leader.name, req); got != c.want {
				t.Errorf("an append after %s: accepted is %t", name, got)
			}
		}

		if !f.former.ReceiveSnapshot(within(t), leader.name, term, old) {
			t.Error("an older snapshot is refused")
		}
		if !f.former.State().Templates.Has("new79") {
			t.Error("an older snapshot has replaced the state")
		}
		f.wantWholeState()

		term, _ = f.former.Leads()
		if f.former.ReceiveSnapshot(within(t), leader.name, term+1, old.At(old.Index(), term+1)) {
			t.Error("an older snapshot of another history is accepted")
		}
		if err := f.ends(f.former); !errors.Is(err, cluster.ErrRestart) {
			t.Errorf("the node has stopped with %v", err)
		}
	})
}

func TestAStartDeletesATailThatConflictsWithTheSnapshot(t *testing.T) {
	for name, c := range map[string]struct {
		// The terms of the entries up to the snapshot, and of those after it. The snapshot has term 3, and 0 stands for no entries.
		before, after, wantLast uint64
		isDamaged               bool
	}{
		"a log that has the snapshot's entry":     {3, 4, 8, false},
		"a damaged term after that entry":         {3, 2, 8, true},
		"an older tail":                           {2, 2, 5, false},
		"a newer tail of the conflicting term":    {4, 4, 8, true},
		"an older tail after a shortened log":     {0, 2, 0, false},
		"valid entries after older conflicts":     {2, 3, 8, false},
		"valid entries after newer conflicts":     {4, 3, 8, false},
		"a later leader's entries after conflict": {2, 4, 8, false},
	} {
		log, snapshots := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
		must(t, log.StoreLogs(append(noops(1, 5, c.before), noops(6, 8, c.after)...)))
		if c.before == 0 {
			must(t, log.DeleteRange(1, 5))
		}
		must(t, log.SetUint64([]byte("CurrentTerm"), 4))
		sink, err := snapshots.Create(1, 5, 3, raft.Configuration{}, 1, nil)
		must(t, err)
		must(t, sink.Close())

		err = cluster.CheckStores(&cluster.Stores{Log: log, Stable: log, Snapshots: snapshots})
		if last, _ := log.LastIndex(); (err != nil) != c.isDamaged || last != c.wantLast {
			t.Errorf("%s: the log ends at %d, want %d: %v", name, last, c.wantLast, err)
		}
	}
}

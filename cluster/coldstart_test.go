package cluster_test

import (
	"errors"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/safeguard"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// copyDisk restarts a node, and copies its directory meanwhile. The result puts that copy back.
func (f *fleet) copyDisk(n *node) (revert func()) {
	f.t.Helper()
	f.kill(n)
	old := f.t.TempDir()
	must(f.t, os.CopyFS(old, os.DirFS(n.cfg.DataDir)))
	f.start(n)
	f.settled()

	return func() {
		must(f.t, errors.Join(os.RemoveAll(n.cfg.DataDir), os.CopyFS(n.cfg.DataDir, os.DirFS(old))))
	}
}

// revertedFleet returns three stopped voters. Only good has what change has written: away was down, and the disk of
// reverted is a copy from before.
func revertedFleet(t *testing.T, change func(f *fleet, good *node), opts ...option) (f *fleet, good, reverted, away *node) {
	t.Helper()
	return revertedFleetAfter(t, 0, change, opts...)
}

// revertedFleetAfter is revertedFleet with a number of earlier writes that all voters have.
func revertedFleetAfter(t *testing.T, writes int, change func(f *fleet, good *node), opts ...option) (f *fleet, good, reverted, away *node) {
	t.Helper()
	f = running(t, 3, append(opts, closed)...)
	good, reverted, away = f.leader(), f.followers()[0], f.followers()[1]
	f.until("the cluster knows tokens", func() bool { return good.State().Level() == fsm.NewestLevel })
	mustPropose(t, good.Cluster, fsm.CreateToken{Token: fsm.Token{Name: "ci", Role: "viewer", Hash: make([]byte, 32)}})
	putMany(t, good.Cluster, "common", writes)
	mustPut(t, good.Cluster, "shared")
	f.allSee("shared")

	revert := f.copyDisk(reverted)
	f.kill(away)
	change(f, good)
	f.killAll()
	revert()
	return f, good, reverted, away
}

func putLater(f *fleet, good *node) { mustPut(f.t, good.Cluster, "later") }

func TestNewestLogWinsAColdStart(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, omit := range map[string]safeguard.Set{"with the wait": 0, "without it": safeguard.ColdStartWait} {
		runVirtual(t, name, func(t *testing.T) {
			f, good, reverted, away := revertedFleet(t, putLater, func(c *cluster.Config) { c.Omit = omit })
			f.start(reverted, away)
			<-time.After(2 * time.Second)
			f.start(good)

			s, err := away.StrongState(within(t))
			must(t, err)
			if has, want := s.Templates.Has("later"), omit == 0; has != want {
				t.Errorf("the cluster has the last write: %t, want %t", has, want)
			}
			if omit == 0 {
				f.converge("later", "")
			} else {
				f.converge("shared", "later")
			}
		})
	}
}

// slowSnapshots is a disk whose snapshots take a while to list, as if its log were long. That happens after the node
// has begun to listen.
type slowSnapshots struct {
	raft.SnapshotStore
	once sync.Once
}

type slowStorage struct {
	cluster.Storage
}

func (s slowStorage) Open() (cluster.Stores, error) {
	stores, err := s.Storage.Open()
	stores.Snapshots = &slowSnapshots{SnapshotStore: stores.Snapshots}
	return stores, err
}

func (s *slowSnapshots) List() ([]*raft.SnapshotMeta, error) {
	s.once.Do(func() { <-time.After(5 * time.Second) })
	return s.SnapshotStore.List()
}

func TestColdStartWaitsForAVoterThatIsStarting(t *testing.T) {
	tier.Require(t, tier.CI)
	virtual(t, func(t *testing.T) {
		f, good, _, away := revertedFleet(t, putLater)
		good.cfg.Storage = slowStorage{cluster.NewDirStorage(good.cfg.DataDir, "", good.cfg.Logger)}
		f.start(f.nodes...)
		sees(t, away, "later")
		mustPut(t, away.Cluster, "after")
	})
}

// The times are virtual.
func TestColdStartWaitsOnlyForSilentVoters(t *testing.T) {
	const noWait, bound = 2 * time.Second, 5 * time.Second
	for name, c := range map[string]struct {
		voters, stopped, started int
		least, most              time.Duration
	}{
		"a single node":            {1, 1, 1, 0, noWait},
		"all voters":               {3, 3, 3, 0, noWait},
		"a voter stays down":       {3, 3, 2, noWait, bound},
		"a voter has kept running": {3, 2, 1, 0, noWait},
	} {
		runVirtual(t, name, func(t *testing.T) {
			f := running(t, c.voters)
			for _, n := range f.nodes {
				mustPut(t, n.Cluster, n.name)
				f.until(n.name+" is confirmed", n.Confirmed)
			}
			for _, n := range f.nodes[:c.stopped] {
				f.kill(n)
			}
			<-time.After(time.Second)

			f.start(f.nodes[:c.started]...)
			began := time.Now()
			mustPut(t, f.nodes[0].Cluster, "again")
			if took := time.Since(began); took < c.least || took > c.most {
				t.Errorf("the first write took %s, want %s to %s", took, c.least, c.most)
			}
		})
	}
}

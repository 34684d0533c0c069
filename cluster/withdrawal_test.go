package cluster_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
)

// failingStorage is a node's directory whose writes can be made to fail.
type failingStorage struct {
	cluster.Storage
	// failing has the beginning of the names of what cannot be written: "log", "identity", or a key of the stable store.
	failing atomic.Pointer[string]
}

// mayBreak gives a node a failingStorage.
func mayBreak(c *cluster.Config) {
	c.Storage = &failingStorage{Storage: cluster.NewDirStorage(c.DataDir, c.LogStore, c.Logger)}
}

func breakDisk(n *node, what string) { n.cfg.Storage.(*failingStorage).failing.Store(&what) }
func repairDisk(n *node)             { n.cfg.Storage.(*failingStorage).failing.Store(nil) }

func (s *failingStorage) write(what string, do func() error) error {
	if failing := s.failing.Load(); failing != nil && strings.HasPrefix(what, *failing) {
		return syscall.EROFS
	}
	return do()
}

func (s *failingStorage) Open() (cluster.Stores, error) {
	stores, err := s.Storage.Open()
	stores.Log, stores.Stable = failingLog{stores.Log, s}, failingStable{stores.Stable, s}
	return stores, err
}

func (s *failingStorage) WriteIdentity(b []byte) error {
	return s.write("identity", func() error { return s.Storage.WriteIdentity(b) })
}

type failingLog struct {
	raft.LogStore
	disk *failingStorage
}

func (l failingLog) StoreLogs(logs []*raft.Log) error {
	return l.disk.write("log", func() error { return l.LogStore.StoreLogs(logs) })
}

type failingStable struct {
	raft.StableStore
	disk *failingStorage
}

func (s failingStable) Set(key, value []byte) error {
	return s.disk.write(string(key), func() error { return s.StableStore.Set(key, value) })
}

func (s failingStable) SetUint64(key []byte, value uint64) error {
	return s.disk.write(string(key), func() error { return s.StableStore.SetUint64(key, value) })
}

func (f *fleet) awaitWithdrawal(n *node) {
	f.t.Helper()
	f.until(n.name+" withdraws", func() bool { return errors.Is(n.DiskFailure(), syscall.EROFS) })
}

func TestNodeWithAFailedDiskFollowsFromOutside(t *testing.T) {
	for _, role := range []string{"leader", "follower"} {
		runVirtual(t, role, func(t *testing.T) {
			f := running(t, 3, mayBreak)
			followers := f.followers()
			faulty, healthy := f.leader(), followers[0]
			if role == "follower" {
				faulty = followers[1]
			}

			breakDisk(faulty, "")
			mustPut(t, healthy.Cluster, "elsewhere")
			f.awaitWithdrawal(faulty)
			if err := faulty.Ready(); err == nil || !strings.Contains(err.Error(), "read-only file system") {
				t.Errorf("its readiness is %v", err)
			}

			fromAPI := fsm.WithClient(within(t), fsm.Client{Route: "put-template"})
			if _, err := faulty.Propose(fromAPI, put("refused")); fsm.KindOf(err) != fsm.Unavailable {
				t.Errorf("a write of the API gives %v", err)
			}

			// The others hold an election without it.
			f.eventually("a transfer", func() error { return healthy.TransferLeadership(within(t), "") })
			_, err := faulty.Propose(within(t), put("here"))
			must(t, err)
			for _, name := range []string{"elsewhere", "here"} {
				if !faulty.State().Templates.Has(name) {
					t.Errorf("after its own write, its state lacks %s", name)
				}
			}
			if voters := healthy.Status().Quorum.Voters; voters != 3 {
				t.Errorf("there are %d voters", voters)
			}

			repairDisk(faulty)
			if err := f.ends(faulty); !errors.Is(err, cluster.ErrRestart) {
				t.Fatalf("it has ended with %v", err)
			}
			f.start(faulty)
			f.settled()
			f.allSee("elsewhere", "here")
		})
	}
}

// TestVoteThatCannotBeStored fails each write of a vote, and asks for a vote in the same term after a restart.
func TestVoteThatCannotBeStored(t *testing.T) {
	const longLog, emptyLog = 1000, 0

	for _, key := range []string{"CurrentTerm", "LastVoteCand", "LastVoteTerm"} {
		runVirtual(t, key, func(t *testing.T) {
			f := running(t, 3, mayBreak)
			voter := f.nodes[0]
			f.kill(f.nodes[1])
			f.kill(f.nodes[2])
			term := voter.Status().Term + 10
			if !voter.GrantsVote(within(t), "n2", term, longLog) {
				t.Fatal("a healthy node has refused its vote")
			}

			breakDisk(voter, key)
			granted := make(chan bool)
			go func() { granted <- voter.GrantsVote(within(t), "n3", term+1, longLog) }()
			f.awaitWithdrawal(voter)
			f.stop(voter)
			if <-granted {
				t.Error("it has granted a vote that it could not store")
			}

			repairDisk(voter)
			f.start(voter)
			if voter.GrantsVote(within(t), "n2", term+1, emptyLog) {
				t.Error("it has voted for its previous candidate, whose log is too short")
			}
		})
	}
}

func TestSingleNodeWithAFailedDiskKeepsItsState(t *testing.T) {
	virtual(t, testSingleNodeWithAFailedDiskKeepsItsState)
}

func testSingleNodeWithAFailedDiskKeepsItsState(t *testing.T) {
	f := running(t, 1, mayBreak)
	n := f.nodes[0]
	mustPut(t, n.Cluster, "before")

	breakDisk(n, "")
	go func() { _, _ = n.Propose(within(t), put("refused")) }()
	f.awaitWithdrawal(n)
	if s := n.State(); !s.Templates.Has("before") || s.Templates.Has("refused") {
		t.Errorf("its state has %d templates", s.Templates.Len())
	}

	repairDisk(n)
	if err := f.ends(n); !errors.Is(err, cluster.ErrRestart) {
		t.Fatalf("it has ended with %v", err)
	}
	f.start(n)
	mustPut(t, n.Cluster, "after")
	sees(t, n, "before", "after")
}

// withdrawFollower returns the leader, a withdrawn follower and a healthy one.
func (f *fleet) withdrawFollower() (leader, faulty, healthy *node) {
	f.t.Helper()
	faulty = f.followers()[0]
	breakDisk(faulty, "")
	mustPut(f.t, f.leader().Cluster, "unstored")
	f.awaitWithdrawal(faulty)
	sees(f.t, faulty, "unstored")

	leader = f.leader()
	at := slices.IndexFunc(f.nodes, func(n *node) bool { return n != leader && n != faulty })
	return leader, faulty, f.nodes[at]
}

func TestWithdrawnNodeIsNoPartOfAQuorum(t *testing.T) { virtual(t, testWithdrawnNodeIsNoPartOfAQuorum) }

func testWithdrawnNodeIsNoPartOfAQuorum(t *testing.T) {
	f := running(t, 3, mayBreak)
	leader, faulty, healthy := f.withdrawFollower()
	f.eventually("a transfer to it is refused", func() error {
		if err := leader.TransferLeadership(within(t), faulty.name); err == nil || !strings.Contains(err.Error(), "its disk has failed") {
			return fmt.Errorf("got %v", err)
		}
		return nil
	})

	f.kill(healthy)
	if _, err := leader.StrongState(t.Context()); err == nil {
		t.Error("it has confirmed a read")
	}
	f.until("the leader steps down", func() bool { return leader.Status().Leader != leader.name })
}

func TestWithdrawnNodeLeaves(t *testing.T) { virtual(t, testWithdrawnNodeLeaves) }

func testWithdrawnNodeLeaves(t *testing.T) {
	f := running(t, 3, mayBreak)
	_, faulty, _ := f.withdrawFollower()

	must(t, faulty.Leave(within(t)))
	if err := f.ends(faulty); err != nil || !faulty.Left() {
		t.Errorf("it has ended with %v, and has left: %t", err, faulty.Left())
	}
}

// TestRestartOfAWithdrawnNodeIsDelayed has a disk that passes the test for a restart, and one node that waits before it.
func TestRestartOfAWithdrawnNodeIsDelayed(t *testing.T) {
	virtual(t, testRestartOfAWithdrawnNodeIsDelayed)
}

func testRestartOfAWithdrawnNodeIsDelayed(t *testing.T) {
	patient := running(t, 1, mayBreak, func(c *cluster.Config) { c.DiskRestartDelay = time.Hour })
	eager := running(t, 1, mayBreak)
	withdraw := func(f *fleet) {
		n := f.nodes[0]
		c := n.Cluster
		breakDisk(n, "log")
		go func() { _, _ = c.Propose(within(t), put("refused")) }()
		f.awaitWithdrawal(n)
	}

	withdraw(patient)
	for range 2 { // the second round outlasts a restart that has ignored the delay
		n := eager.nodes[0]
		withdraw(eager)
		if err := eager.ends(n); !errors.Is(err, cluster.ErrRestart) {
			t.Fatalf("without a delay, it has ended with %v", err)
		}
		repairDisk(n)
		eager.start(n)
	}
	if err := patient.nodes[0].Err(); err != nil {
		t.Errorf("with a delay, it has ended with %v", err)
	}
}

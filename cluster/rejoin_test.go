package cluster_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// restarts waits until a node has asked to be started again, and does it.
func (f *fleet) restarts(n *node) {
	f.t.Helper()
	if err := f.ends(n); !errors.Is(err, cluster.ErrRestart) {
		f.t.Fatalf("%s has ended: %v", n.name, err)
	}
	f.start(n)
}

// votes waits until a node is a voter.
func (f *fleet) votes(n *node) {
	f.t.Helper()
	f.eventually(n.name+" is a voter again", func() error {
		if m, _ := f.leader().member(n.name); m.Role != cluster.RoleVoter {
			return fmt.Errorf("it is %q", m.Role)
		}
		return nil
	})
}

func (n *node) member(name string) (cluster.Member, bool) {
	list := n.Status().Members
	i := slices.IndexFunc(list, func(m cluster.Member) bool { return m.Name == name })
	if i < 0 {
		return cluster.Member{}, false
	}
	return list[i], true
}

// logFile is the file with the newest part of a node's log.
func logFile(t *testing.T, n *node) string {
	t.Helper()
	if n.cfg.LogStore != cluster.LogStoreWAL {
		return filepath.Join(n.cfg.DataDir, "raft.db")
	}
	files, err := filepath.Glob(filepath.Join(n.cfg.DataDir, "wal", "*"))
	if err != nil || len(files) == 0 {
		t.Fatalf("%s has no log: %v", n.name, err)
	}
	return slices.Max(files)
}

// breakLog damages what finds the entries in a stopped node's log. It returns
// what the file was.
func breakLog(t *testing.T, n *node) (file string, was []byte) {
	t.Helper()
	file = logFile(t, n)
	was, err := os.ReadFile(file)
	must(t, err)
	b := bytes.Clone(was)
	places := []int{40} // in the first record
	if n.cfg.LogStore != cluster.LogStoreWAL {
		places = []int{33, os.Getpagesize() + 33} // the root, in both descriptions
	}
	for _, at := range places {
		b[at] ^= 1
	}
	must(t, os.WriteFile(file, b, 0o600))
	return file, was
}

// hasAsked returns nil once a node has looked for a leader several times.
func (f *fleet) hasAsked(n *node) error {
	if times := counted(f.t, n.cfg.Metrics.(*prometheus.Registry), "paceline_cluster_admission_attempts_total"); times < 5 {
		return fmt.Errorf("it has looked for a leader %v times", times)
	}
	return nil
}

// eachStore runs a test in virtual time, with each store of the Raft log. The quick tier leaves out boltdb.
func eachStore(t *testing.T, run func(t *testing.T, store option)) {
	for _, name := range []string{cluster.LogStoreBolt, cluster.LogStoreWAL} {
		runVirtual(t, name, func(t *testing.T) {
			if name == cluster.LogStoreBolt {
				tier.Require(t, tier.CI)
			}
			run(t, func(c *cluster.Config) { c.LogStore = name })
		})
	}
}

// TestDamagedLogJoinsAgain damages the log of a voter. It gives its vote up,
// begins with an empty log, and gets both back from the others.
func TestDamagedLogJoinsAgain(t *testing.T) {
	eachStore(t, func(t *testing.T, store option) {
		for _, size := range []int{3, 5} {
			f := running(t, size, store, neverOld)
			putMany(t, f.leader().Cluster, "before-", 5)
			n := f.leader()
			f.stop(n)
			breakLog(t, n)
			mustPut(t, f.leader().Cluster, "meanwhile")
			f.start(n)
			f.restarts(n)
			sees(t, n, "before-0", "before-4", "meanwhile")
			f.votes(n)
			mustPut(t, n.Cluster, "after")
			same(t, f)
			if old, _ := filepath.Glob(filepath.Join(n.cfg.DataDir, "set-aside-*", "*")); len(old) == 0 {
				t.Error("the old log was not kept")
			}
			f.killAll() // or it would take CPU time from the next fleet
		}
	})
}

// TestTwoDamagedLogsWait damages two logs of three: with one more empty log
// there would be no majority for ever, so each keeps its files.
func TestTwoDamagedLogsWait(t *testing.T) {
	eachStore(t, func(t *testing.T, store option) {
		f := running(t, 3, store)
		mustPut(t, f.leader().Cluster, "t")
		same(t, f)
		for _, n := range f.nodes {
			f.stop(n)
		}
		a, b := f.nodes[1], f.nodes[2]
		breakLog(t, a)
		file, was := breakLog(t, b)
		a.cfg.Metrics, b.cfg.Metrics = prometheus.NewRegistry(), prometheus.NewRegistry()
		f.start(f.nodes...)
		for _, n := range []*node{a, b} {
			f.eventually(n.name+" waits and says why", func() error {
				if err := n.Ready(); err == nil || !strings.Contains(err.Error(), n.cfg.DataDir) {
					return fmt.Errorf("its readiness: %v", err)
				}
				return f.hasAsked(n)
			})
		}
		for _, n := range f.nodes {
			f.findsLogless(n, f.nodes[0].name, a.name, b.name)
		}

		f.stop(f.nodes[0])
		f.findsLogless(a, "", a.name, b.name)
		f.start(f.nodes[0])

		f.stop(b)
		f.findsLogless(f.nodes[0], f.nodes[0].name, a.name)
		a.cfg.Metrics, b.cfg.Metrics = nil, nil // each process has its own
		must(t, os.WriteFile(file, was, 0o600)) // from a backup
		f.start(b)
		f.restarts(a)
		sees(t, a, "t")
		f.votes(a)
		same(t, f)
		f.findsLogless(a, "")
	})
}

// findsLogless waits until a node names the voters without a log, and the one with the newest log.
func (f *fleet) findsLogless(n *node, wantNewest string, want ...string) {
	f.t.Helper()
	f.eventually(n.name+" names the voters without a log", func() error {
		if names, newest := n.LoglessVoters(f.t.Context()); !slices.Equal(names, want) || newest != wantNewest {
			return fmt.Errorf("it names %v, and %q as the newest", names, newest)
		}
		return nil
	})
}

// TestDamagedLogOfOneOfTwo has no majority without the damaged node.
func TestDamagedLogOfOneOfTwo(t *testing.T) { virtual(t, testDamagedLogOfOneOfTwo) }

func testDamagedLogOfOneOfTwo(t *testing.T) {
	f := running(t, 2)
	n := f.followers()[0]
	f.stop(n)
	breakLog(t, n)
	n.cfg.Metrics = prometheus.NewRegistry()
	f.start(n)
	f.eventually("it waits", func() error { return f.hasAsked(n) })
	if err := n.Ready(); err == nil || !strings.Contains(err.Error(), "raft.db") {
		t.Errorf("its readiness: %v", err)
	}
}

// TestDamagedLogOfASingleNode ends the node: nobody has what it has lost.
func TestDamagedLogOfASingleNode(t *testing.T) {
	eachStore(t, func(t *testing.T, store option) {
		f := running(t, 1, store, func(c *cluster.Config) { c.Timing.Rejoin = c.Timing.Heartbeat })
		n := f.nodes[0]
		f.stop(n)
		breakLog(t, n)
		f.start(n)
		if err := f.ends(n); err == nil || !strings.Contains(err.Error(), n.cfg.DataDir) {
			t.Errorf("it has ended with %v", err)
		}
	})
}

// TestOldCopyOfALogJoinsAgain puts an old copy of a follower's directory back.
// Only the others can know.
func TestOldCopyOfALogJoinsAgain(t *testing.T) {
	eachStore(t, func(t *testing.T, store option) {
		f := running(t, 3, store)
		n := f.followers()[0]
		mustPut(t, n.Cluster, "old")
		f.stop(n)
		old := t.TempDir()
		must(t, os.CopyFS(old, os.DirFS(n.cfg.DataDir)))
		f.start(n)
		mustPut(t, n.Cluster, "forgotten")
		for _, name := range []string{"later", "and", "later"} { // until the leader has seen that the node has it
			mustPut(t, n.Cluster, name)
		}
		f.kill(n)
		must(t, errors.Join(os.RemoveAll(n.cfg.DataDir), os.CopyFS(n.cfg.DataDir, os.DirFS(old))))

		n.cfg.OnOldLog = func(uint64) error { return os.ErrPermission }
		err := f.tryStart(n)
		if err == nil { // the others were slow to respond, so a handshake finds it
			err = f.ends(n)
		}
		if !errors.Is(err, os.ErrPermission) {
			t.Fatalf("a node that cannot record its old log ends with %v", err)
		}

		var isReported atomic.Bool
		n.cfg.OnOldLog = func(uint64) error {
			isReported.Store(true)
			return nil
		}
		f.start(n)
		f.restarts(n)
		if !isReported.Load() {
			t.Error("the old log was given up without a report")
		}
		sees(t, n, "forgotten")
		f.votes(n)
		same(t, f)
	})
}

func TestAHandshakeReportsAnOldLog(t *testing.T) {
	t.Parallel()
	for failure, want := range map[error]error{nil: cluster.ErrRestart, os.ErrPermission: os.ErrPermission} {
		f := running(t, 1, func(c *cluster.Config) { c.OnOldLog = func(uint64) error { return failure } })
		f.nodes[0].MeetPeerThatRemembers(1000)

		if err := f.ends(f.nodes[0]); !errors.Is(err, want) {
			t.Errorf("the node ends with %v, want %v", err, want)
		}
	}
}

func TestARecoveredLogIsCheckedOnceOthersHaveAQuorum(t *testing.T) {
	virtual(t, testARecoveredLogIsCheckedOnceOthersHaveAQuorum)
}

func testARecoveredLogIsCheckedOnceOthersHaveAQuorum(t *testing.T) {
	f := running(t, 3)
	n, others := f.leader(), f.followers()
	f.killAll()
	_, err := cluster.Recover(n.cfg.DataDir, cluster.RecoverOptions{Name: n.name})
	must(t, err)

	n.cfg.OnOldLog = func(uint64) error { return os.ErrPermission }
	f.start(n)
	f.settled()
	for _, other := range others {
		if !n.MeetPeerThatRemembers(1000) {
			t.Fatal("the survivor gives up its log although no quorum could admit it")
		}
		other.cfg.DataDir = t.TempDir()
		f.start(other)
		mustPut(t, other.Cluster, other.name)
	}

	f.until("the survivor believes a peer", func() bool { return !n.MeetPeerThatRemembers(1000) })
	if err := f.ends(n); !errors.Is(err, os.ErrPermission) {
		t.Errorf("the survivor ends with %v, and has not reported its log", err)
	}
}

// neverOld stops a node that takes its log for an old copy.
func neverOld(c *cluster.Config) {
	c.OnOldLog = func(uint64) error { return errors.New("the log was reported as an old copy") }
}

func TestStuckNodeJoinsAgain(t *testing.T) { virtual(t, testStuckNodeJoinsAgain) }

func testStuckNodeJoinsAgain(t *testing.T) {
	f := running(t, 3, neverOld, mayFail, func(c *cluster.Config) { c.Timing.Stuck = time.Second })
	n := f.followers()[0]
	n.cfg.Storage.(*faultyStorage).broken.Store(true)
	mustPut(t, f.leader().Cluster, "t")
	f.restarts(n) // without its log
	f.restarts(n) // with an empty one
	sees(t, n, "t")
	f.votes(n)
	same(t, f)
}

// TestDeletedCommittedEntriesAreCounted takes an applied entry out of a log.
func TestDeletedCommittedEntriesAreCounted(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewRegistry()
	f := running(t, 1, func(c *cluster.Config) { c.Metrics = reg })
	f.awaitRecordedLeader() // nothing else may be appended while the log is changed under Raft
	mustPut(t, f.leader().Cluster, "t")

	// The node shuts down as soon as it notices, and may close its log before the deletion ends.
	err := f.nodes[0].ReplaceNewest()
	if n := counted(t, reg, "paceline_cluster_committed_deletions_total"); n != 1 {
		t.Errorf("%v deletions of committed entries were counted; the deletion returned %v", n, err)
	}
}

// voteStorage notes the term and the vote on the disk when the node writes that
// it takes part.
type voteStorage struct {
	cluster.Storage
	stable raft.StableStore
	term   atomic.Uint64
	vote   atomic.Value
}

func (s *voteStorage) Open() (cluster.Stores, error) {
	stores, err := s.Storage.Open()
	s.stable = stores.Stable
	return stores, err
}

func (s *voteStorage) WriteIdentity(b []byte) error {
	if bytes.Contains(b, []byte(`"since"`)) && s.vote.Load() == nil {
		term, _ := s.stable.GetUint64([]byte("LastVoteTerm"))
		vote, _ := s.stable.Get([]byte("LastVoteCand"))
		s.term.Store(term)
		s.vote.Store(string(vote))
	}
	return s.Storage.WriteIdentity(b)
}

// TestAdmittedNodeBeginsInTheLeadersTerm empties a node's disk. Before anybody
// hears it again, its vote in the leader's term is the leader's, on the disk: an
// older leader could otherwise commit with its word what the others have given
// up, and another candidate of that term could win.
func TestAdmittedNodeBeginsInTheLeadersTerm(t *testing.T) {
	virtual(t, testAdmittedNodeBeginsInTheLeadersTerm)
}

func testAdmittedNodeBeginsInTheLeadersTerm(t *testing.T) {
	f := running(t, 3)
	n := f.followers()[0]
	f.stop(n)
	must(t, os.RemoveAll(n.cfg.DataDir))
	disk := &voteStorage{Storage: cluster.NewDirStorage(n.cfg.DataDir, n.cfg.LogStore, logger(t, n.name))}
	n.cfg.Storage = disk
	l := f.leader()
	term := l.Status().Term
	f.start(n)
	f.votes(n)
	vote, _ := disk.vote.Load().(string)
	if disk.term.Load() < term || !strings.Contains(vote, l.name) {
		t.Errorf("it began with a vote for %q in term %d; %s leads term %d", vote, disk.term.Load(), l.name, term)
	}
}

// TestDamagedSnapshotBesideAWholeLog: a node does not need a snapshot whose
// entries it still has.
func TestDamagedSnapshotBesideAWholeLog(t *testing.T) {
	eachStore(t, func(t *testing.T, store option) {
		f := running(t, 1, store)
		n := f.nodes[0]
		mustPut(t, n.Cluster, "before")
		must(t, n.SnapshotNow())
		f.stop(n)
		files, err := filepath.Glob(filepath.Join(n.cfg.DataDir, "snapshots", "*", "state.bin"))
		if err != nil || len(files) != 1 {
			t.Fatalf("the snapshots are %v: %v", files, err)
		}
		b, err := os.ReadFile(files[0])
		must(t, err)
		b[len(b)/2] ^= 1
		must(t, os.WriteFile(files[0], b, 0o600))
		f.start(n)
		f.settled()
		sees(t, n, "before")
		mustPut(t, n.Cluster, "after")
	})
}

package cluster_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestLogStoreServes lets a cluster crash as a whole, and brings a follower
// back that was away for longer than the others keep entries for: it gets a
// snapshot, which leaves a gap in its log, and goes on from there.
func TestLogStoreServes(t *testing.T) {
	eachStore(t, func(t *testing.T, store option) {
		f := running(t, 3, store, func(c *cluster.Config) { c.Timing.TrailingLogs = 3 })
		mustPut(t, f.leader().Cluster, "before")
		away := f.followers()[0]
		f.kill(away)
		putMany(t, f.leader().Cluster, "t", 30)
		must(t, f.leader().SnapshotNow())
		f.start(away)
		sees(t, away, "t29")
		putMany(t, away.Cluster, "later", 5) // into the log after the gap
		f.killAll()
		away.cfg.LogStore = cluster.LogStoreWAL // converts a log with a gap
		f.start(f.nodes...)
		f.settled()
		f.allSee("before", "t29", "later4")
		mustPut(t, away.Cluster, "after")
		same(t, f)
	})
}

func TestAStartTakesASnapshotThatIsDue(t *testing.T) { virtual(t, testAStartTakesASnapshotThatIsDue) }

func testAStartTakesASnapshotThatIsDue(t *testing.T) {
	const threshold = 100
	f := running(t, 3, func(c *cluster.Config) {
		c.Timing.SnapshotInterval, c.Timing.SnapshotThreshold, c.Timing.TrailingLogs = time.Hour, threshold, 3
	})
	n, others := f.nodes[0], f.nodes[1:]
	restart := func() (snapshotIndex uint64) {
		f.killAll()
		f.start(n)
		<-time.After(15 * time.Second) // without a leader
		f.start(others...)
		f.settled()
		<-time.After(3 * time.Second)

		snapshotIndex, err := n.SnapshotIndex()
		must(t, err)
		return snapshotIndex
	}

	putMany(t, n.Cluster, "t", 2*threshold)
	first := restart()
	if first < threshold {
		t.Fatalf("after a long log, the snapshot ends at entry %d", first)
	}

	putMany(t, n.Cluster, "later", 5)
	if second := restart(); second != first {
		t.Errorf("after a short log, the snapshot has moved from entry %d to %d", first, second)
	}
	f.allSee("t0", "later4")
	same(t, f)
}

func inBolt(c *cluster.Config) { c.LogStore = cluster.LogStoreBolt }

// TestDamagedLogIsNotConverted starts a node with the other store whose log has a
// damaged entry in it. It gets everything from the others, and keeps the old log.
func TestDamagedLogIsNotConverted(t *testing.T) { virtual(t, testDamagedLogIsNotConverted) }

func testDamagedLogIsNotConverted(t *testing.T) {
	f := running(t, 3, inBolt)
	mustPut(t, f.leader().Cluster, "before")
	n := f.followers()[0]
	sees(t, n, "before")
	f.stop(n)
	db, err := bbolt.Open(filepath.Join(n.cfg.DataDir, "raft.db"), 0o600, nil)
	must(t, err)
	err = db.Update(func(tx *bbolt.Tx) error {
		k, _ := tx.Bucket([]byte("logs")).Cursor().Last()
		return tx.Bucket([]byte("logs")).Put(bytes.Clone(k), []byte("no entry"))
	})
	must(t, errors.Join(err, db.Close()))
	n.cfg.LogStore = cluster.LogStoreWAL
	f.start(n)
	f.restarts(n)
	sees(t, n, "before")
	same(t, f)
	if old, _ := filepath.Glob(filepath.Join(n.cfg.DataDir, "set-aside-*", "raft.db")); len(old) != 1 {
		t.Error("the old log was not kept")
	}
}

// TestLogStoreIsConverted moves the log of a node from boltdb to wal, also after a
// conversion that a crash has cut off, and goes on without naming a store.
func TestLogStoreIsConverted(t *testing.T) {
	tier.Require(t, tier.CI)
	t.Parallel()
	f := running(t, 1, inBolt)
	n := f.nodes[0]
	putMany(t, n.Cluster, "t", 300)
	f.stop(n)
	unfinished := filepath.Join(n.cfg.DataDir, "wal.new")
	must(t, errors.Join(os.Mkdir(unfinished, 0o700), os.WriteFile(filepath.Join(unfinished, "x.seg"), []byte("half"), 0o600)))
	for k, store := range []string{"", cluster.LogStoreWAL, ""} {
		n.cfg.LogStore = store
		f.start(n)
		f.settled()
		sees(t, n, "t0", "t299")
		mustPut(t, n.Cluster, fmt.Sprint("start", k))
		f.kill(n)
		if _, err := os.Stat(filepath.Join(n.cfg.DataDir, "wal")); (err == nil) != (k > 0) {
			t.Errorf("start %d: %v", k, err)
		}
	}
	n.cfg.LogStore = cluster.LogStoreBolt
	if err := f.tryStart(n); fsm.KindOf(err) != fsm.Conflict || !strings.Contains(err.Error(), "wal format") {
		t.Errorf("a log in wal is left behind: %v", err)
	}
	report, err := cluster.Recover(n.cfg.DataDir, cluster.RecoverOptions{Name: n.name, DryRun: true})
	if err != nil || report.LastIndex < 300 {
		t.Errorf("recover does not find the log: %+v, %v", report, err)
	}
}

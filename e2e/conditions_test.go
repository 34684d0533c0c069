//go:build linux

package e2e_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// awaitConditions waits until another node's state has all of the given conditions for a node, or none at all if
// none is given.
func (f *fleet) awaitConditions(n *node, want ...fsm.ConditionType) {
	f.t.Helper()
	began := time.Now()
	eventually(f.t, settleDeadline, fmt.Sprintf("the conditions %v of %s", want, n.name), func() error {
		row, err := f.others(n)[0].cli().GetNode(f.t.Context(), n.name)
		if err != nil {
			return err
		}
		lacks := func(t fsm.ConditionType) bool {
			_, has := row.Condition(t)
			return !has
		}
		if slices.ContainsFunc(want, lacks) || (len(want) == 0 && len(row.Conditions) > 0) {
			return fmt.Errorf("it has %v", row.Conditions)
		}
		return nil
	})
	out, _ := paceline(f.t.Context(), "-e", f.others(n)[0].api(), "node", "list")
	f.t.Logf("%v after %s\n%s", want, time.Since(began).Round(time.Second), out)
}

// TestRolloutBesideFullDisk fills the leader's disk until it cannot append. The other nodes must know that, and
// finish a rollout without it.
func TestRolloutBesideFullDisk(t *testing.T) {
	full(t)
	f := loopFleet(t, 3)
	group(t, f, "web", 3, 3, steady())
	faulty := f.leader()
	other := f.others(faulty)[0]

	free := fill(t, faulty.dir)
	f.awaitConditions(faulty, fsm.ConditionDiskFull)
	for range 80 { // more than a segment of the log
		useUpLog(t, other)
	}
	f.awaitConditions(faulty, fsm.ConditionDiskFull, fsm.ConditionLogNotApplied)

	st, err := other.status()
	must(t, err)
	if want := (client.Quorum{Voters: 3, Healthy: 2}); st.Quorum != want {
		t.Errorf("the quorum is %+v, want %+v", st.Quorum, want)
	}

	out, code := paceline(t.Context(), "-e", other.api(), "group", "restart", "web")
	if code != 0 {
		t.Fatalf("exit status %d: %s", code, out)
	}
	web, err := other.cli().GroupStatus(t.Context(), "web")
	must(t, err)
	if slices.ContainsFunc(web.Instances, func(i fsm.Instance) bool { return i.Node == faulty.name && i.State.Active() }) {
		t.Errorf("an instance is on the full disk: %+v", web.Instances)
	}

	free()
	f.awaitConditions(faulty)
	f.whole()
	f.converged("web")
}

// TestStalledFollower freezes the disk of a follower in a cluster that has nothing to write.
func TestStalledFollower(t *testing.T) {
	full(t)
	f := loopFleet(t, 3)
	faulty := f.others(f.leader())[0]

	freezeDisk(t, faulty)
	f.awaitConditions(faulty, fsm.ConditionDiskStalled)
	thawDisk(t, faulty)
	f.awaitConditions(faulty)
}

// damageStore garbles some bytes in the middle of what a stopped node's store has written.
func damageStore(t testing.TB, n *node) {
	t.Helper()
	segments, err := filepath.Glob(filepath.Join(n.dir, "store", "*.seg"))
	must(t, err)
	alter(t, slices.Min(segments), func(b []byte) []byte {
		middle := len(bytes.TrimRight(b, "\x00")) / 2
		for k := range 16 { // up to 7 bytes in a row are padding, and a single bit would be corrected
			b[middle+k] ^= 0x10
		}
		return b
	})
}

// TestDamagedStore damages a store that cannot be set aside. Its replicas must count as missing until a fourth
// node has taken them over, and a new directory must bring the node back.
func TestDamagedStore(t *testing.T) {
	t.Parallel()
	full(t)
	const keys = 200
	f := running(t, 3)
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 16})
	for k := range keys {
		_, err := f.any().PutKey(t.Context(), "orders", fmt.Sprint(k), []byte("canary"), 0)
		must(t, err)
	}

	damaged := f.nodes[2]
	damaged.kill()
	damageStore(t, damaged)
	preventRepair(t, damaged)
	damaged.start()
	f.awaitConditions(damaged, fsm.ConditionStoreDamaged)

	out := f.cli("keyspace", "status", "orders")
	t.Log(out)
	if !strings.Contains(out, "16 shards short of 3 replicas; node n3 has store_damaged") {
		t.Error("the status does not name the damage")
	}

	f.add("n4", "d").start()
	f.settled("orders", 3)
	t.Log(f.cli("keyspace", "status", "orders"))

	damaged.term()
	must(t, os.Rename(filepath.Join(damaged.dir, "store"), filepath.Join(damaged.dir, "store.damaged")))
	damaged.start()
	f.awaitConditions(damaged)
	f.settled("orders", 4)
	for k := range keys {
		value, _, err := damaged.cli().GetKey(t.Context(), "orders", fmt.Sprint(k))
		if err != nil || string(value) != "canary" {
			t.Fatalf("key %d is %q: %v", k, value, err)
		}
	}
}

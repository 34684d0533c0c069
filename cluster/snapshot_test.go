package cluster_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
)

func TestSnapshotSavedAndRestored(t *testing.T) { virtual(t, testSnapshotSavedAndRestored) }

func testSnapshotSavedAndRestored(t *testing.T) {
	f := running(t, 3)
	mustPut(t, f.nodes[0].Cluster, "kept")
	var saved bytes.Buffer
	must(t, f.nodes[1].SaveSnapshot(within(t), &saved))
	for _, n := range []*node{f.leader(), f.followers()[0]} {
		mustPut(t, n.Cluster, "lost")
		before := f.leader().State().Index()
		if err := n.RestoreSnapshot(within(t), bytes.NewReader(saved.Bytes()), ""); err != nil {
			t.Fatalf("restoring on %s: %v", n.name, err)
		}
		for _, other := range f.nodes {
			s, err := other.StrongState(within(t))
			must(t, err)
			if !s.Templates.Has("kept") || s.Templates.Has("lost") {
				t.Errorf("%s has not the restored state", other.name)
			}
			if s.Index() <= before {
				t.Errorf("the index of %s went from %d to %d", other.name, before, s.Index())
			}
		}
		mustPut(t, n.Cluster, "after-"+n.name)
		same(t, f)
	}
}

func TestSnapshotOfAnotherClusterKeepsTheIdentity(t *testing.T) {
	virtual(t, testSnapshotOfAnotherClusterKeepsTheIdentity)
}

func testSnapshotOfAnotherClusterKeepsTheIdentity(t *testing.T) {
	a, b := running(t, 1), running(t, 3)
	mustPut(t, a.nodes[0].Cluster, "moved")
	var saved bytes.Buffer
	must(t, a.nodes[0].SaveSnapshot(within(t), &saved))
	id := b.nodes[0].Status().ClusterID
	must(t, b.followers()[0].RestoreSnapshot(within(t), &saved, ""))
	for _, n := range b.nodes {
		s, err := n.StrongState(within(t))
		must(t, err)
		if s.ClusterID() != id || !s.Templates.Has("moved") {
			t.Errorf("%s is of cluster %s, not %s", n.name, s.ClusterID(), id)
		}
	}
	for _, n := range b.nodes {
		b.stop(n)
	}
	b.start(b.nodes...)
	b.settled()
	sees(t, b.nodes[0], "moved")
}

func TestWatchersLearnOfARestore(t *testing.T) {
	f := running(t, 1)
	n := f.nodes[0]
	var saved bytes.Buffer
	must(t, n.SaveSnapshot(within(t), &saved))
	from := mustPut(t, n.Cluster, "t").Index
	must(t, n.RestoreSnapshot(within(t), &saved, ""))
	last, resets := mustPut(t, n.Cluster, "after").Index, 0
	for set, err := range n.Watch(within(t), from) {
		must(t, err)
		if set.Reset {
			resets++
		}
		if set.Index == last {
			break
		}
	}
	if resets != 1 {
		t.Errorf("the watch was told %d times that the state was replaced", resets)
	}
}

func TestDamagedSnapshotChangesNothing(t *testing.T) { virtual(t, testDamagedSnapshotChangesNothing) }

func testDamagedSnapshotChangesNothing(t *testing.T) {
	f := running(t, 3)
	mustPut(t, f.nodes[0].Cluster, "t")
	var saved bytes.Buffer
	must(t, f.nodes[0].SaveSnapshot(within(t), &saved))
	good := saved.Bytes()
	mustPut(t, f.nodes[0].Cluster, "later")
	cases := map[string][]byte{
		"empty":      nil,
		"nonsense":   []byte("hello, this is not a snapshot"),
		"truncated":  good[:len(good)-1],
		"cut in two": good[:len(good)/2],
	}
	for _, at := range []int{9, len(good) / 3, len(good) / 2, len(good) - 8} {
		flipped := bytes.Clone(good)
		flipped[at] ^= 4
		cases[fmt.Sprintf("bit %d flipped", at)] = flipped
	}
	for what, body := range cases {
		for _, n := range []*node{f.leader(), f.followers()[0]} {
			if err := n.RestoreSnapshot(within(t), bytes.NewReader(body), ""); fsm.KindOf(err) != fsm.Invalid {
				t.Errorf("%s: %v", what, err)
			}
		}
	}
	if s, err := f.nodes[2].StrongState(within(t)); err != nil || !s.Templates.Has("later") {
		t.Errorf("the state was touched: %v", err)
	}
}

func TestRecoverFromLostQuorum(t *testing.T) { virtual(t, testRecoverFromLostQuorum) }

func testRecoverFromLostQuorum(t *testing.T) {
	f := running(t, 3)
	putMany(t, f.leader().Cluster, "t-", 10)
	n := f.followers()[0]
	sees(t, n, "t-9")
	id := n.Status().ClusterID
	last := n.Status().Last
	if _, err := cluster.Recover(n.cfg.DataDir, cluster.RecoverOptions{Name: n.name}); fsm.KindOf(err) != fsm.Conflict {
		t.Errorf("a running node was recovered: %v", err)
	}
	f.killAll()
	dry, err := cluster.Recover(n.cfg.DataDir, cluster.RecoverOptions{Name: n.name, DryRun: true})
	must(t, err)
	if !dry.DryRun || dry.LastIndex < last || dry.ClusterID != id || len(dry.OldVoters) != 3 || len(dry.NewVoters) != 1 {
		t.Errorf("the dry run says %+v; the last index was %d", dry, last)
	}
	f.start(n) // the dry run has changed nothing: no quorum
	if _, _, ok := n.Leader(); ok {
		t.Error("the dry run has made the node a leader")
	}
	f.kill(n)
	done, err := cluster.Recover(n.cfg.DataDir, cluster.RecoverOptions{Name: n.name})
	must(t, err)
	if done.LastIndex < last || done.NewVoters[0] != n.name {
		t.Errorf("the recovery says %+v", done)
	}
	f.start(n)
	f.settled()
	if term := n.Status().Term; term < 1<<20 {
		t.Errorf("the recovered cluster is in term %d, which the lost voters may have reached", term)
	}
	sees(t, n, "t-9")
	mustPut(t, n.Cluster, "after")
	// Another node joins the recovered cluster with an empty directory.
	fresh := f.nodes[slices.IndexFunc(f.nodes, func(o *node) bool { return o != n })]
	fresh.cfg.DataDir = t.TempDir()
	f.start(fresh)
	sees(t, fresh, "after")
}

func TestRecoverRefusesWhatIsNoNode(t *testing.T) {
	if _, err := cluster.Recover(t.TempDir(), cluster.RecoverOptions{Name: "n1"}); fsm.KindOf(err) != fsm.NotFound {
		t.Errorf("an empty directory: %v", err)
	}
	f := running(t, 1)
	dir := f.nodes[0].cfg.DataDir
	f.killAll()
	var e *fsm.Error
	if _, err := cluster.Recover(dir, cluster.RecoverOptions{Name: "n2"}); !errors.As(err, &e) || e.Kind != fsm.Conflict || e.Hint == "" {
		t.Errorf("another node's directory: %v", err)
	}
}

// TestSetRecoveryKey checks that a key of the caller is set once, and never replaces another.
func TestSetRecoveryKey(t *testing.T) {
	virtual(t, func(t *testing.T) {
		node, key := running(t, 1, closed).nodes[0], peer.NewSecret().SealKey()
		for _, step := range []struct {
			key  []byte
			want fsm.Kind
		}{{nil, fsm.Invalid}, {make([]byte, len(key)), fsm.Invalid}, {key, ""}, {key, ""}, {peer.NewSecret().SealKey(), fsm.Conflict}} {
			if err := node.SetRecoveryKey(within(t), step.key); fsm.KindOf(err) != step.want {
				t.Errorf("%x: got %v, want %q", step.key, err, step.want)
			}
		}

		if chain, _ := node.State().NewestKey(); !bytes.Equal(chain.Recovery, key) {
			t.Errorf("the cluster has the key %x", chain.Recovery)
		}
	})
}

// TestRecoveryKey restores a snapshot in another cluster. Its secrets open with the recovery key
// of the first one only.
func TestRecoveryKey(t *testing.T) { virtual(t, testRecoveryKey) }

func testRecoveryKey(t *testing.T) {
	first, second := running(t, 1, closed).nodes[0], running(t, 1, closed).nodes[0]
	recovery, err := first.NewRecoveryKey(within(t), false)
	must(t, err)
	if _, err := first.NewRecoveryKey(within(t), false); fsm.KindOf(err) != fsm.Conflict {
		t.Errorf("another key takes the place of the first one unasked: %v", err)
	}
	cmd, err := first.SealSecret(within(t), "db", []byte("canary"))
	must(t, err)
	mustPropose(t, first.Cluster, cmd)
	must(t, first.RenewKey(within(t), false)) // the recovery key stays
	var saved bytes.Buffer
	must(t, first.SaveSnapshot(within(t), &saved))
	open := func() ([]byte, error) {
		s, has := second.State().Secrets.Get("db")
		if !has {
			t.Fatal("the secret was not restored")
		}
		return second.OpenSecret(within(t), s)
	}
	must(t, second.RestoreSnapshot(within(t), bytes.NewReader(saved.Bytes()), ""))
	if value, err := open(); err == nil {
		t.Errorf("without the recovery key the secret is %q", value)
	}
	other, err := second.NewRecoveryKey(within(t), false)
	must(t, err)
	if err := second.RestoreSnapshot(within(t), bytes.NewReader(saved.Bytes()), other); fsm.KindOf(err) != fsm.Invalid {
		t.Errorf("another cluster's recovery key: %v", err)
	}
	must(t, second.RestoreSnapshot(within(t), bytes.NewReader(saved.Bytes()), recovery))
	if value, err := open(); err != nil || string(value) != "canary" {
		t.Errorf("with the recovery key the secret is %q, %v", value, err)
	}
}

//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// TestStore writes to a keyspace that the nodes keep while a node joins, nodes are killed and frozen, and
// all are killed at once. No acknowledged write is lost, and none is read old.
func TestStore(t *testing.T) {
	parallelIfPaced(t)
	inCI(t)
	f := running(t, 3)
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 64})

	writers, finish := writeKeys(t, func(n int) string {
		return fmt.Sprintf("http://%s/v1/keyspaces/orders/keys/writer-%d", f.nodes[n%2].api(), n)
	})
	defer finish()
	f.written(writers)
	f.add("n4", "").start()
	f.settled("orders", 4)
	f.written(writers)
	victim := f.nodes[2]
	victim.kill()
	f.written(writers)
	victim.start()
	f.settled("orders", 4)
	victim.signal(syscall.SIGSTOP)
	f.written(writers)
	victim.signal(syscall.SIGCONT)
	f.settled("orders", 4)
	for _, n := range f.nodes {
		n.kill()
	}
	f.startAll()
	f.settled("orders", 4)
	f.written(writers)
}

// TestStoreAfterLostQuorum recovers a cluster from one node. The others come back without their part of the
// cluster's log, but with their stores: no acknowledged write is lost.
func TestStoreAfterLostQuorum(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := running(t, 3)
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 16})
	for n := range 100 {
		_, err := f.any().PutKey(t.Context(), "orders", fmt.Sprint("k", n), []byte(fmt.Sprint(n)), 0)
		must(t, err)
	}
	for _, n := range f.nodes {
		n.kill()
	}
	last := f.nodes[0]
	if out, code := paceline(t.Context(), "recover", "--name", last.name, "--data-dir", last.dir, "--force"); code != 0 {
		t.Fatalf("exit status %d: %s", code, out)
	}
	last.start()
	for _, n := range f.others(last) {
		must(t, os.RemoveAll(filepath.Join(n.dir, "raft")))
		n.start()
	}
	f.whole()
	eventually(t, settleDeadline, "shards that are served", func() error {
		_, err := f.any().RecoverKeyspace(t.Context(), "orders", false)
		return err
	})
	f.settled("orders", 3)
	for n := range 100 {
		value, _, err := f.any().GetKey(t.Context(), "orders", fmt.Sprint("k", n))
		if err != nil || string(value) != fmt.Sprint(n) {
			t.Fatalf("k%d: %q, %v", n, value, err)
		}
	}
}

// TestMeasureStore measures how long a key cannot be written after the node that leads its shard was killed, or
// frozen.
func TestMeasureStore(t *testing.T) {
	full(t)
	f := running(t, 3)
	_, err := f.any().PutKeyspace(t.Context(), fsm.Keyspace{Name: "orders", Shards: 64})
	must(t, err)
	for _, sig := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		var took []time.Duration
		for n := range 10 {
			f.settled("orders", 3)
			key := fmt.Sprint("k", n)
			at, err := f.any().LookupKey(t.Context(), "orders", key)
			must(t, err)
			victim := f.nodes[slices.IndexFunc(f.nodes, func(n *node) bool { return n.name == at.Node })]
			c := f.client(f.others(victim)...)
			begun := time.Now()
			victim.signal(sig)
			eventually(t, settleDeadline, "a write", func() error {
				ctx, cancel := context.WithTimeout(t.Context(), 250*time.Millisecond)
				defer cancel()
				_, err := c.PutKey(ctx, "orders", key, []byte("x"), 0, client.Once())
				return err
			})
			took = append(took, time.Since(begun))
			if sig == syscall.SIGKILL {
				victim.gone()
				victim.start()
			} else {
				victim.signal(syscall.SIGCONT)
			}
		}
		slices.Sort(took)
		t.Logf("%s to the next write: median %s, worst %s", sig, took[len(took)/2], took[len(took)-1])
	}
}

// settled waits until every shard is where it should be, on so many nodes in all.
func (f *fleet) settled(keyspace string, nodes int) {
	f.t.Helper()
	eventually(f.t, 2*settleDeadline, "shards where they should be", func() error {
		st, err := f.any().KeyspaceStatus(f.t.Context(), keyspace)
		if err == nil && (st.Settled != st.Shards || len(st.Nodes) != nodes) {
			err = fmt.Errorf("%+v", st)
		}
		return err
	})
}

// keyspace makes a keyspace, and waits until all nodes have their shards.
func (f *fleet) keyspace(k fsm.Keyspace) {
	f.t.Helper()
	_, err := f.any().PutKeyspace(f.t.Context(), k)
	must(f.t, err)
	f.settled(k.Name, len(f.nodes))
}

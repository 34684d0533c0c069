//go:build linux

package e2e_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// TestStoreFaults does to one node with shards what disks, operators and clients do. Each time writes go on at
// the others, and all shards are where they should be soon after. No acknowledged write is lost, and none is read old.
func TestStoreFaults(t *testing.T) {
	full(t)
	f := loopFleet(t, 3)
	create := func(name string) {
		t.Helper()
		_, err := f.client(f.nodes[:2]...).PutKeyspace(t.Context(), fsm.Keyspace{Name: name, Shards: 16})
		must(t, err)
	}
	create("orders")
	create("drafts")
	f.settled("orders", 3)
	f.settled("drafts", 3)
	_, err := f.any().PutKey(t.Context(), "drafts", "old", []byte("1"), 0)
	must(t, err)

	writers, finish := writeKeys(t, func(n int) string {
		return fmt.Sprintf("http://%s/v1/keyspaces/orders/keys/writer-%d", f.nodes[n%2].api(), n)
	})
	defer finish()
	victim := f.nodes[2]
	store := filepath.Join(victim.dir, "store")
	short := about("orders", "replicas_missing")
	var free func()
	for _, fault := range []struct {
		name        string
		begin, heal func()
		named       []expected // none if the fault does not last
	}{
		{"its disk hangs", func() { must(t, frozen(victim, fiFreeze)) }, func() { must(t, frozen(victim, fiThaw)) },
			[]expected{about(victim.name, "disk_stalled"), short}},
		{"its disk is full", func() {
			free = fill(t, victim.dir)
			t.Cleanup(func() { _ = os.Remove(filepath.Join(victim.dir, "filler")) })
		}, func() { free() }, []expected{about(victim.name, "disk_full"), short}},
		{"it starts again and again", func() {
			for range 8 {
				victim.kill()
				victim.start()
			}
		}, func() {}, nil},
		{"its part of the data is deleted", func() {
			victim.kill()
			must(t, os.RemoveAll(store))
		}, victim.start, []expected{absent(victim), short}},
		{"a keyspace is deleted and made again while it is down", func() {
			victim.kill()
			must(t, f.client(f.nodes[:2]...).DeleteKeyspace(t.Context(), "drafts"))
			create("drafts")
		}, victim.start, []expected{absent(victim), short}},
		{"thousands of clients of Redis are idle", func() {
			for range 4000 {
				c, err := net.DialTimeout("tcp", victim.ip+":7705", settleDeadline)
				must(t, err)
				t.Cleanup(func() { _ = c.Close() })
			}
		}, func() {}, nil},
	} {
		t.Log(fault.name)
		fault.begin()
		f.written(writers)
		for _, want := range fault.named {
			statusNames(t, f.others(victim), want)
		}
		fault.heal()
		f.whole()
		f.settled("orders", 3)
		f.settled("drafts", 3)
		f.written(writers)
		statusClears(t, f.nodes)
	}
	for _, n := range f.nodes {
		if list, err := n.cli().ListKeys(t.Context(), "drafts", ""); err != nil || len(list.Items) != 0 {
			t.Errorf("%s has values of a keyspace that was deleted: %v, %v", n.name, list, err)
		}
	}
}

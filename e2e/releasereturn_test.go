//go:build linux

package e2e_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/release"
)

// TestNodeReturnsToMixedCluster keeps each node away until the plans have left it out, and changes keys meanwhile. The first
// two return upgraded, so the last one returns with the release to leaders that are all new.
func TestNodeReturnsToMixedCluster(t *testing.T) {
	full(t)
	t.Parallel()
	f := newReleaseFleet(t, release.Latest(), 3)
	f.startOld(releaseBinary(t, f.from))
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 4})

	want := map[string]string{} // "" for a key that was deleted
	put := func(key, value string) {
		f.mustRun(f.old, "kv put orders/"+key, value)
		want[key] = value
	}
	for k := range 12 {
		put(fmt.Sprint("key-", k), "first")
	}

	for k, binary := range []string{"", "", f.old} {
		n := f.nodes[k]
		n.term()
		f.awaitUnplanned("orders", n)

		put(fmt.Sprint("key-", k), "second")
		deleted := fmt.Sprint("key-", k+3)
		f.mustRun(f.old, "kv delete orders/"+deleted)
		want[deleted] = ""

		n.binary = binary
		n.start()
		f.whole()
		f.settled("orders", len(f.nodes))
		for key, value := range want {
			n.wantAllCopies("orders", key, value)
		}
	}
}

// awaitUnplanned waits until no shard of a keyspace is planned for a node.
func (f *releaseFleet) awaitUnplanned(keyspace string, n *node) {
	f.t.Helper()
	eventually(f.t, 2*settleDeadline, "plans without "+n.name, func() error {
		s, err := f.others(n)[0].state()
		if err == nil && slices.ContainsFunc(s.ReplicasOf(keyspace), func(r fsm.Replicas) bool { return slices.Contains(r.Target, n.name) }) {
			err = fmt.Errorf("%s still has shards", n.name)
		}
		return err
	})
}

// wantAllCopies expects a value of a key on every node.
func (n *node) wantAllCopies(keyspace, key, value string) {
	t := n.f.t
	t.Helper()
	answer, err := n.call(http.MethodGet, "/v1/keyspaces/"+keyspace+"/copies?key="+key, "")
	must(t, err)

	var found client.KeyCopies
	must(t, json.Unmarshal(answer.Body, &found))
	for _, other := range n.f.nodes {
		if c, has := found.Copies[other.name]; !has || c.Preview != value {
			t.Errorf("after the return of %s, %s has %+v of %s, want %q", n.name, other.name, c, key, value)
		}
	}
}

package cluster_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestClosingWhileServing gives the nodes of an open cluster a key, one after the other, while
// clients write. With the last one the cluster closes.
func TestClosingWhileServing(t *testing.T) {
	tier.Require(t, tier.CI)
	virtual(t, testClosingWhileServing)
}

func testClosingWhileServing(t *testing.T) {
	f := running(t, 3)
	for i, n := range f.nodes {
		w := write(t, 4, slices.DeleteFunc(slices.Clone(f.nodes), func(other *node) bool { return other == n })...)
		f.stop(n)
		closed(&n.cfg)
		f.start(n)
		f.settled()
		w.progress(t, 20)
		w.end(t, f.leader())
		if _, isClosed := f.nodes[0].State().NewestKey(); isClosed && i < 2 {
			t.Fatalf("the cluster has closed with %d of 3 nodes", i+1)
		}
	}
	f.eventually("a closed cluster with a key that nobody has seen", func() error {
		for _, n := range f.nodes {
			k, is := n.State().NewestKey()
			if !is || k.Exposed || bytes.Equal(k.Public, founders.Public()) || !n.Closed() || n.State().Members.Len() != 3 {
				return fmt.Errorf("%s: key %v, %d members", n.name, is && !k.Exposed, n.State().Members.Len())
			}
		}
		return nil
	})
	stranger := f.add(1, func(c *cluster.Config) { c.Name, c.Join = "stranger", []string{f.nodes[0].cfg.GossipAddr} })
	if err := f.tryStart(stranger); err == nil {
		t.Error("a node without a key still gets in")
	}
	for _, n := range f.nodes[:3] { // each comes back by the key that it has saved
		f.stop(n)
		if _, saved := savedKey(n.cfg.Keys); !saved {
			t.Fatalf("%s has not saved its key", n.name)
		}
		f.start(n)
		f.settled()
	}
}

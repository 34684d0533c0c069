//go:build linux

package e2e_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// TestCloseCluster closes an open cluster as docs/security.md says: one restart of each node,
// under load. Until the last one there is a way back.
func TestCloseCluster(t *testing.T) {
	inCI(t)
	f := running(t, 3, "--insecure")
	group(t, f, "web", 3, 3, sample())
	if st, err := f.nodes[0].status(); err != nil || len(st.Insecure) == 0 {
		t.Errorf("an open cluster does not say so: %+v, %v", st, err)
	}
	l := begin(t, f)
	key := filepath.Join(f.dir, "cluster.key")
	if out, code := paceline(t.Context(), "keygen", key); code != 0 {
		t.Fatal(out)
	}
	f.flags = nil
	restart := func(n *node, flags ...string) {
		l.hit(n)
		n.term()
		n.flags = flags
		n.start()
		f.whole()
		l.heal(n)
	}
	restart(f.nodes[0], "--cluster-key-file", key)
	restart(f.nodes[0], "--insecure") // the way back
	for _, n := range f.nodes {
		restart(n, "--cluster-key-file", key)
	}
	eventually(t, settleDeadline, "a closed cluster", func() error {
		for _, n := range f.nodes {
			st, err := n.status()
			if err != nil {
				return err
			}
			if strings.Contains(fmt.Sprint(st.Insecure), "between nodes") {
				return fmt.Errorf("%s says %v", n.name, st.Insecure)
			}
		}
		return nil
	})
	l.finish(true)
	f.converged("web")
	f.equalStates()
	// Each node was given the newest key, so that one can go.
	if out, code := paceline(t.Context(), "--endpoint", f.nodes[0].api(), "node", "remove", "n3", "--force"); code != 0 {
		t.Fatal(out)
	}
}

//go:build linux

package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// TestDataDirectoryWithOnlyVolumes follows the advice to reset a data directory, which leaves only volumes/:
// first on the volume's node, then on all nodes.
func TestDataDirectoryWithOnlyVolumes(t *testing.T) {
	t.Parallel()
	full(t)
	f := running(t, 3)
	deploy := []string{"deploy", "db", "--command", fsm.SampleCommand, "--check", "tcp", "--volume", "data"}
	f.cli(deploy...)

	first := f.volumeUser("")
	home := f.nodes[slices.IndexFunc(f.nodes, func(n *node) bool { return n.name == first.Node })]
	rows := filepath.Join(home.dir, "volumes", "mounts", "db", "data", "rows")
	must(t, os.WriteFile(rows, []byte("committed"), 0o600))

	// restartedOnTheData waits for the successor of an instance, whose process must be gone by then.
	restartedOnTheData := func(old record) {
		t.Helper()
		next := f.volumeUser(old.ID)
		data, err := os.ReadFile(rows)
		if err != nil || string(data) != "committed" || next.Node != home.name {
			t.Fatalf("the instance is on node %s, and the volume has %q: %v", next.Node, data, err)
		}
		if isInstance(old.PID, old.ID) {
			t.Fatalf("instance %s still runs beside %s", old.ID, next.ID)
		}
	}

	old := home.recordOf(first.ID)
	home.kill()
	home.keepOnlyVolumes()
	home.start()
	f.whole()
	restartedOnTheData(old)

	old = home.recordOf(f.volumeUser(first.ID).ID)
	f.killAll()
	for _, n := range f.nodes {
		n.keepOnlyVolumes()
	}
	f.startAll()
	f.whole()

	out, code := paceline(t.Context(), append(deploy, "--endpoint", home.api())...)
	if code == 0 || !strings.Contains(out, "node "+home.name+" has data of an earlier volume") {
		t.Fatalf("a deploy in the new cluster exits with %d: %s", code, out)
	}
	eventually(t, settleDeadline, "the adoption", func() error { // the launch that found the volume missing must end first
		out, code := paceline(t.Context(), "volume", "adopt", "db/data", home.name, "--yes", "--endpoint", home.api())
		if code != 0 {
			return fmt.Errorf("exit status %d: %s", code, out)
		}
		return nil
	})
	restartedOnTheData(old)
}

// volumeUser waits for a healthy instance of group db other than a given one.
func (f *fleet) volumeUser(not string) (user fsm.Instance) {
	f.t.Helper()
	eventually(f.t, settleDeadline, "a healthy instance on the volume", func() error {
		st, err := f.any().GroupStatus(f.t.Context(), "db", client.WithConsistency(client.Strong))
		if err != nil {
			return err
		}

		k := slices.IndexFunc(st.Instances, func(i fsm.Instance) bool { return i.ID != not && i.Serves() })
		if k < 0 {
			return fmt.Errorf("the group says: %s", st.Explanation)
		}
		user = st.Instances[k]
		return nil
	})
	return user
}

func (n *node) recordOf(id string) record {
	n.f.t.Helper()
	list := n.records()
	k := slices.IndexFunc(list, func(r record) bool { return r.ID == id && isInstance(r.PID, id) })
	if k < 0 {
		n.f.t.Fatalf("node %s runs no process of instance %s", n.name, id)
	}
	return list[k]
}

func (n *node) keepOnlyVolumes() {
	n.f.t.Helper()
	entries, err := os.ReadDir(n.dir)
	must(n.f.t, err)

	for _, e := range entries {
		if e.Name() != "volumes" {
			must(n.f.t, os.RemoveAll(filepath.Join(n.dir, e.Name())))
		}
	}
}

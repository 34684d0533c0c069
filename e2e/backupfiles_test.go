//go:build linux

package e2e_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// TestFileBackup saves the files of a volume through another node, and restores them in place and after its node is lost.
func TestFileBackup(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := running(t, 3)
	d := newDrill(f)
	d.run(f, nil, 0, "cluster recovery-key recovery.key")
	d.run(f, nil, 0, "deploy db --command "+fsm.SampleCommand+" --check tcp --volume data --backup-max-pause 1m")

	homeOf := func(i fsm.Instance) *node {
		return f.nodes[slices.IndexFunc(f.nodes, func(n *node) bool { return n.name == i.Node })]
	}
	fileOn := func(n *node, name string) string {
		return filepath.Join(n.dir, "volumes", "mounts", "db", "data", name)
	}

	user := f.volumeUser("")
	home := homeOf(user)
	through := " --endpoint " + f.nodes[slices.IndexFunc(f.nodes, func(n *node) bool { return n != home })].api()
	must(t, os.WriteFile(fileOn(home, "rows"), d.rows(), 0o640))
	must(t, os.Symlink("rows", fileOn(home, "link")))
	d.run(f, nil, 0, "backup save backup"+through, "volume     db", "paused")

	restore := func() {
		t.Helper()
		d.run(f, nil, 0, "backup restore backup --recovery-key-file recovery.key --only volume/db --again --yes"+through, "has the backup's data")
		user = f.volumeUser(user.ID)

		rows, err := os.ReadFile(fileOn(homeOf(user), "link"))
		if _, errLater := os.Stat(fileOn(homeOf(user), "later")); !slices.Equal(rows, d.rows()) || errLater == nil {
			t.Fatalf("the volume has %d other bytes, or a later file: %v", len(rows), err)
		}
	}

	must(t, os.WriteFile(fileOn(home, "rows"), []byte("damaged"), 0o640))
	must(t, os.WriteFile(fileOn(home, "later"), nil, 0o640))
	restore()
	if !isFull() { // the rest waits until the node is marked down
		return
	}

	home.kill()
	home.endInstances()
	f.awaitNodeState(home, fsm.NodeStateDown)
	restore()
}

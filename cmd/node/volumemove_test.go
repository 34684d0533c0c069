//go:build linux

package node_test

import (
	"bytes"
	"crypto/rand"
	"os"
	"path/filepath"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
)

func TestVolumeMovesOverThePeerPort(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	nodes := startNodes(t, false, func(cfg *config.Config, env *node.Environment) { env.VolumeDir = filepath.Join(dir, cfg.Name) })
	eventually(t, "the cluster supports volumes", func() bool {
		s := nodes[0].Cluster().State()
		return s.Nodes.Len() == len(nodes)
	})

	program, db := template("db", fsm.HealthCheck{Type: fsm.CheckNone}), group("db", 1)
	program.Template.Volumes = []fsm.VolumeMount{{Name: "data"}}
	db.Group.MaxSize = 1
	propose(t, nodes, program, db)

	from, to := running(t, nodes[0], "db", 1, fsm.Healthy)[0].Node, "n1"
	if from == to {
		to = "n2"
	}
	fileOn := func(name string) string { return filepath.Join(dir, name, "mounts", "db", "data", "table") }

	want := make([]byte, 3<<20)
	_, _ = rand.Read(want)
	must(t, os.WriteFile(fileOn(from), want, 0o600))

	propose(t, nodes, fsm.MoveVolumes{Group: "db", To: to})
	eventually(t, "the instance runs on the target", func() bool { return running(t, nodes[0], "db", 1, fsm.Healthy)[0].Node == to })

	got, err := os.ReadFile(fileOn(to))
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("the target has %d other bytes: %v", len(got), err)
	}
}

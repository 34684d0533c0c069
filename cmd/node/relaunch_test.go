package node_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// refusing is a process driver that cannot isolate new instances, unless its refusal is nil.
type refusing struct {
	*fake.Driver
	refusal error
}

func (r refusing) Ping(context.Context) error { return r.refusal }

func TestAnUpgradeStopsAtANodeThatCouldNotRelaunch(t *testing.T) {
	const public = "203.0.113.1"
	noLandlock := errors.New("no Landlock")
	for name, c := range map[string]struct {
		level     int
		takeover  *node.Takeover
		refusal   error
		address   string
		exit      *driver.Exit
		isRefused bool
	}{
		"restart":            {level: fsm.LevelProducts, refusal: noLandlock, isRefused: true},
		"reboot":             {level: fsm.LevelProducts, refusal: noLandlock, exit: &driver.Exit{Unobserved: true}, isRefused: true},
		"in place":           {level: fsm.LevelDefaults, refusal: noLandlock, takeover: &node.Takeover{Force: true}, isRefused: true},
		"it can isolate":     {level: fsm.LevelProducts},
		"no active instance": {level: fsm.LevelProducts, refusal: noLandlock, exit: &driver.Exit{Known: true}},
		"adopted, drained":   {level: fsm.LevelProducts, refusal: noLandlock, exit: &driver.Exit{}},
		"after the upgrade":  {level: fsm.LevelDefaults, refusal: noLandlock},

		"public, restart":            {level: fsm.LevelProducts, address: public, isRefused: true},
		"public, in place":           {level: fsm.LevelProducts, address: public, takeover: &node.Takeover{Force: true}, isRefused: true},
		"public, no active instance": {level: fsm.LevelProducts, address: public, exit: &driver.Exit{Known: true}},
	} {
		t.Run(name, func(t *testing.T) {
			processes := fake.New("process", fake.Hooks{})
			_, err := processes.Start(t.Context(), driver.Spec{ID: "i1"})
			must(t, err)
			if c.exit != nil {
				processes.End("i1", *c.exit, "")
			}

			cfg := config.Config{
				Name: "n1", DataDir: t.TempDir(), PeerAddr: harness.FreeAddr(t), GossipAddr: harness.FreeAddr(t), BootstrapExpect: 1,
				Logger: slog.New(slog.DiscardHandler), LogStore: "wal", InstanceAddress: cmp.Or(c.address, "127.0.0.1"),
			}.WithDefaults()
			dir := config.RaftDir(cfg.DataDir)
			must(t, os.MkdirAll(dir, 0o700))
			must(t, os.WriteFile(filepath.Join(dir, "cluster.json"), fmt.Appendf(nil, `{"format":2,"name":"n1","level":%d}`, c.level), 0o600))

			remedy := "no Landlock; fix that, or set PACELINE_ALLOW_UNCONFINED"
			if c.address == public {
				remedy = "--allow-public-instances"
			}

			n, err := node.New(cfg, node.Environment{NoAPI: true, Takeover: c.takeover, Drivers: []driver.Driver{refusing{processes, c.refusal}}})
			if !c.isRefused {
				must(t, err)
				n.Abandon()
			} else if err == nil || !strings.Contains(err.Error(), remedy) {
				t.Errorf("got %v", err)
			}
		})
	}
}

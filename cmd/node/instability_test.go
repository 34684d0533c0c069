package node_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/sim/simnet"
	"github.com/pacelinehq/paceline/monitoring/conditions"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// The times are virtual, and the data directory is real.
func TestNodeReportsItsOwnInstability(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := config.Config{
			Name: "n1", DataDir: t.TempDir(), PeerAddr: "127.0.0.1:7701", GossipAddr: "127.0.0.1:7702", BootstrapExpect: 1, Join: []string{"127.0.0.1:7702"},
			Logger: slog.New(slog.DiscardHandler), LogStore: "wal", InstanceAddress: "127.0.0.1",
		}.WithDefaults()

		var n *node.Node
		start := func(writeTime time.Duration) {
			var err error
			n, err = node.New(cfg, node.Environment{
				NoAPI: true, Network: simnet.NewNetwork(1).Host("127.0.0.1"), Drivers: []driver.Driver{fake.New("process", fake.Hooks{})},
				ProbeDisk: func(string) (conditions.Space, error) {
					return conditions.Space{Total: 1 << 40, Free: 1 << 40, WriteTime: writeTime}, nil
				},
			})
			must(t, err)
			must(t, n.Start(t.Context()))
			async.Sleep(t.Context(), 2*time.Second)
		}
		expect := func(when string, want ...string) {
			t.Helper()
			warnings := n.Diagnose(t.Context()).Warnings
			if !slices.EqualFunc(warnings, want, func(p client.StatusProblem, code string) bool { return p.Code == code }) {
				t.Errorf("%s: got %+v, want %q", when, warnings, want)
			}
		}

		start(0)
		must(t, os.WriteFile(filepath.Join(cfg.DataDir, "running"), []byte("damaged"), 0o600))
		for range 3 {
			expect("before the third crash")
			n.Kill()
			start(0)
		}
		expect("after three crashes", "node_restarting")

		must(t, n.Stop(t.Context()))
		start(time.Second)
		expect("after a graceful restart")

		async.Sleep(t.Context(), 40*time.Second)
		expect("alone, on a slow disk", "disk_slow")

		must(t, n.Stop(t.Context()))
		async.Sleep(t.Context(), time.Minute) // the libraries' last timers
	})
}

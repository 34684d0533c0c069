package node_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// A node that was started once with a clock ten years ahead is taken in after
// its clock was set right, also when its data directory has lost the number of
// that start.
func TestStartAfterAClockThatWasAhead(t *testing.T) {
	t.Parallel()
	gossip, dir := harness.FreeAddr(t), t.TempDir()
	cfg := config.Config{
		Name: "n1", DataDir: dir, PeerAddr: harness.FreeAddr(t), GossipAddr: gossip, BootstrapExpect: 1, Join: []string{gossip},
		Logger: slog.New(slog.DiscardHandler), LogStore: "wal", InstanceAddress: "127.0.0.1",
	}.WithDefaults()
	file, far := filepath.Join(dir, "incarnation"), uint64(time.Now().AddDate(10, 0, 0).UnixNano())
	must(t, os.WriteFile(file, []byte(strconv.FormatUint(far, 10)), 0o600))
	last := far
	for _, c := range []struct {
		name string
		lose bool
		ends bool
	}{
		{"after the wrong clock", false, false},
		{"with the right clock", false, false},
		{"without the file", true, true},
		{"once more", false, false},
	} {
		if c.lose {
			must(t, os.Remove(file))
		}
		n, err := node.New(cfg, node.Environment{NoAPI: true, Drivers: []driver.Driver{fake.New("process", fake.Hooks{})}})
		must(t, err)
		must(t, n.Start(t.Context()))
		if c.ends {
			select {
			case err := <-n.Failed():
				if !errors.Is(err, node.ErrRestart) {
					t.Errorf("%s: the node ended with %v", c.name, err)
				}
			case <-time.After(patience):
				t.Errorf("%s: the node runs on, and the cluster takes none of its writes", c.name)
			}
		} else {
			eventually(t, c.name+": the node is registered by a later process", func() bool {
				row, ok := n.Cluster().State().Nodes.Get("n1")
				return ok && row.Incarnation > last
			})
			row, _ := n.Cluster().State().Nodes.Get("n1")
			last = row.Incarnation
		}
		if err := n.Stop(context.Background()); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

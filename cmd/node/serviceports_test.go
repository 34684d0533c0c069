package node_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// A group cannot have a port that a node has for itself. When another program
// has it, the group's status and an event name the node and the port until the
// program has ended.
func TestPortsOfServices(t *testing.T) {
	t.Parallel()
	gossip := harness.FreeAddr(t)
	cfg := config.Config{
		Name: "n1", DataDir: t.TempDir(), APIAddr: "127.0.0.1:0", TrafficAddr: "127.0.0.1:0", RedisAddr: "127.0.0.1:0", RedisClusterAddr: "127.0.0.1:0", PeerAddr: harness.FreeAddr(t), GossipAddr: gossip,
		BootstrapExpect: 1, Join: []string{gossip}, Logger: slog.New(slog.DiscardHandler),
	}.WithDefaults()
	n, err := node.New(cfg, node.Environment{Drivers: []driver.Driver{fake.New("process", fake.Hooks{})}})
	must(t, err)
	defer func() {
		if err := n.Stop(context.Background()); err != nil {
			t.Error(err)
		}
	}()
	must(t, n.Start(t.Context()))
	eventually(t, "the node is ready", func() bool { return n.Unready() == "" })
	c := clientOf(t, n)
	defer c.Close()
	_, err = c.PutTemplate(t.Context(), fsm.Template{Name: "web", Driver: "process", Command: "@sample"})
	must(t, err)
	put := func(port int) error {
		_, err := c.PutGroup(t.Context(), fsm.Group{
			Name: "web", Template: "web", MaxSize: 1, Service: &fsm.Service{Listeners: []fsm.Listener{{Port: port}}},
		})
		return err
	}
	portOf := func(addr string) int { return int(netip.MustParseAddrPort(addr).Port()) }
	for port, use := range map[int]string{
		portOf(n.API()): "API", portOf(gossip): "gossip", portOf(n.Traffic()): "traffic",
	} {
		err := put(port)
		if err == nil || !strings.Contains(err.Error(), "node n1") || !strings.Contains(err.Error(), use) {
			t.Errorf("port %d: want an error that names n1 and %q, got %v", port, use, err)
		}
	}

	other, err := net.Listen("tcp", harness.FreeAddr(t))
	must(t, err)
	defer other.Close()
	port := portOf(other.Addr().String())
	must(t, put(port))
	problem := fmt.Sprintf("node n1 cannot listen on port %d: address already in use", port)
	explained := func() bool {
		st, err := c.GroupStatus(t.Context(), "web")
		return err == nil && strings.Contains(st.Explanation, problem)
	}
	said := func(text string) func() bool {
		return func() bool {
			for _, a := range n.Cluster().State().Activities.All() {
				if strings.Contains(a.Cause, text) {
					return true
				}
			}
			return false
		}
	}
	eventually(t, "the status names the node and the port", explained)
	eventually(t, "an event does", said(problem))
	other.Close()
	eventually(t, "an event says that the port is open", said(fmt.Sprintf("node n1 listens on port %d again", port)))
	if explained() {
		t.Error("the status still has the problem")
	}
}

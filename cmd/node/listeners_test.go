package node_test

import (
	"context"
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

func accepts(addr string) bool {
	c, err := net.Dial("tcp", addr)
	if err == nil {
		_ = c.Close()
	}
	return err == nil
}

func TestListenersWithoutTheSharedOne(t *testing.T) {
	gossip := harness.FreeAddr(t)
	cfg := config.Config{
		Name: "n1", DataDir: t.TempDir(), APIAddr: "127.0.0.1:0", TrafficAddr: "off", HTTPAddr: "127.0.0.1:0", HTTPSAddr: "127.0.0.1:0",
		RedisAddr: "off", RedisClusterAddr: "off", PeerAddr: harness.FreeAddr(t), GossipAddr: gossip, Join: []string{gossip}, Logger: slog.New(slog.DiscardHandler),
	}.WithDefaults()
	n, err := node.New(cfg, node.Environment{Drivers: []driver.Driver{fake.New("process", fake.Hooks{})}})
	must(t, err)
	defer func() { must(t, n.Stop(context.Background())) }()

	must(t, n.Start(t.Context()))
	var row *fsm.Node
	eventually(t, "the node has reported its listeners", func() bool {
		row, _ = n.Cluster().State().Nodes.Get("n1")
		return row != nil && row.PrivateInstances != nil
	})
	if row.Traffic != "" || !accepts(row.HTTP) || !accepts(row.HTTPS) || !*row.PrivateInstances {
		t.Errorf("the row is %+v", row)
	}

	c := clientOf(t, n)
	defer c.Close()
	_, err = c.PutTemplate(t.Context(), fsm.Template{Name: "web", Driver: "process", Command: "@sample"})
	must(t, err)
	portOf := func(addr string) int { return int(netip.MustParseAddrPort(addr).Port()) }
	put := func(name string, s fsm.Service) error {
		_, err := c.PutGroup(t.Context(), fsm.Group{Name: name, Template: "web", MaxSize: 1, Service: &s})
		return err
	}

	err = put("api", fsm.Service{Internal: &fsm.InternalListener{Port: portOf(row.HTTPS)}})
	if err == nil || !strings.Contains(err.Error(), "node n1 uses it for its HTTPS listener") {
		t.Errorf("an internal service on the HTTPS port: got %v", err)
	}

	public, internal := harness.FreeAddr(t), harness.FreeAddr(t)
	must(t, put("web", fsm.Service{Listeners: []fsm.Listener{{Port: portOf(public)}}}))
	must(t, put("api", fsm.Service{Internal: &fsm.InternalListener{Port: portOf(internal)}}))
	eventually(t, "the internal port is open", func() bool { return accepts(internal) })
	if accepts(public) {
		t.Error("with --traffic-addr off, a service's own port is open")
	}
}

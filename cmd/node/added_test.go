package node_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

func TestAddressOfAnAddedServer(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer taken.Close()
	for addr, want := range map[string]string{
		taken.Addr().String(): "choose another --more-addr",
		"0.0.0.0:7754":        "--insecure",
		"7754":                "is not host:port",
	} {
		cfg := config.Config{
			Name: "n1", DataDir: t.TempDir(), PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0", APIAddr: "127.0.0.1:0",
			TrafficAddr: "off", RedisAddr: "off", RedisClusterAddr: "off", Logger: slog.New(slog.DiscardHandler),
			Added: []*config.AddedServer{{Flag: "more-addr", Use: "one more server", Addr: addr}},
		}
		n, err := node.New(cfg.WithDefaults(), node.Environment{Drivers: []driver.Driver{fake.New("process", fake.Hooks{})}})
		if err == nil {
			_ = n.Stop(context.Background())
			t.Errorf("%s is listened on", addr)
			continue
		}
		text := err.Error()
		if e, ok := errors.AsType[*fsm.Error](err); ok {
			text += " " + e.Hint
		}
		if !strings.Contains(text, want) || !strings.Contains(text, "more-addr") {
			t.Errorf("%s: %s", addr, text)
		}
	}
}

package node_test

import (
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
)

func TestAnotherUserNeedsRoot(t *testing.T) {
	if os.Geteuid() == 0 {
		t.Skip("root may")
	}
	cfg := config.Config{
		Name: "n1", DataDir: t.TempDir(), InstanceUser: "12345", AllowUnconfined: true,
		APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0", TrafficAddr: "off", RedisAddr: "off", RedisClusterAddr: "off",
	}
	want := "does not run as root"
	if runtime.GOOS != "linux" {
		want = "runs instances as the node's user"
	}
	if _, err := node.New(cfg.WithDefaults(), node.Environment{}); fsm.KindOf(err) != fsm.Invalid || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v", err)
	}
}

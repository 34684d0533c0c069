package node_test

import (
	"context"
	"maps"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/node"
	"github.com/pacelinehq/paceline/internal/node/config"
	"github.com/pacelinehq/paceline/internal/sys/socket"
)

// The level must not pass that of a predecessor which may still have to return.
func TestTakeoverHoldsTheFeatureLevel(t *testing.T) {
	configs := threeConfigs(t)
	others := startWith(t, false, configs[:2])
	successor := startWith(t, false, configs[2:], func(_ *config.Config, env *node.Environment) {
		env.Sockets, env.Takeover = socket.NewSet(nil), &node.Takeover{Level: fsm.NewestLevel - 1}
	})[0]

	s, err := others[0].Cluster().StrongState(context.Background())
	must(t, err)
	eventually(t, "the other nodes know of the hold", func() bool {
		for _, m := range others[0].Cluster().Status().Members {
			if m.HeldFeatureLevel == fsm.NewestLevel-1 {
				return true
			}
		}
		return false
	})
	if s.Level() == fsm.NewestLevel {
		t.Fatal("the level has risen before the takeover was complete")
	}

	successor.CompleteTakeover(t.Context())
	eventually(t, "the level has risen", func() bool { return others[0].Cluster().State().Level() == fsm.NewestLevel })
}

// A later version takes the sockets by these names.
func TestSocketNames(t *testing.T) {
	sockets := socket.NewSet(nil)
	startWith(t, true, threeConfigs(t)[:1], func(cfg *config.Config, env *node.Environment) {
		cfg.DNSAddr, env.Sockets = "127.0.0.1:0", sockets
	})

	held, err := sockets.Hold()
	must(t, err)
	defer sockets.Release()
	want := []string{"api", "dns tcp", "dns udp", "proxy public 0", "redis-addr", "redis-cluster-addr"}
	if got := slices.Sorted(maps.Keys(held)); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

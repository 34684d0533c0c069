package node_test

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

func TestNewClusterIsReadyOnlyAtItsLevel(t *testing.T) {
	for _, held := range []int{0, fsm.OldestLevel} {
		t.Run(fmt.Sprint("held at ", held), func(t *testing.T) {
			nodes := startWith(t, true, threeConfigs(t), func(cfg *config.Config, _ *node.Environment) { cfg.HoldFeatureLevel = held })

			for _, n := range nodes {
				must(t, harness.Poll(t.Context(), time.Minute, 100*time.Microsecond, func() error { // a longer pause would hide the gap
					if reason := n.Unready(); reason != "" {
						return errors.New(reason)
					}
					return nil
				}))
				if got, want := n.Cluster().State().Level(), cmp.Or(held, fsm.NewestLevel); got != want {
					t.Errorf("a node is ready at level %d, want %d", got, want)
				}
			}
		})
	}
}

// `paceline upgrade` waits for Unready, and must not pass a node that fails /readyz.
func TestUnreadyHasEveryCheckOfReadyz(t *testing.T) {
	t.Parallel()
	var isStarting atomic.Bool
	nodes := startWith(t, true, threeConfigs(t), func(_ *config.Config, env *node.Environment) { env.IsStarting = isStarting.Load })
	n := nodes[0]
	eventually(t, "the node is ready", func() bool { return n.Unready() == "" })

	isStarting.Store(true)
	if n.Unready() == "" {
		t.Error("the node is ready while its process starts")
	}
	isStarting.Store(false)

	must(t, nodes[1].Stop(t.Context()))
	must(t, nodes[2].Stop(t.Context()))
	eventually(t, "the node is not ready without a quorum", func() bool { return n.Unready() != "" })
}

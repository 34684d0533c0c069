package agent_test

import (
	"context"
	"net/http/httptrace"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/eventually"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/scaling/agent"
)

func TestEveryTypeOfLateCheckRedialsUntilItEnds(t *testing.T) {
	addr := harness.SilentAddr(t)
	a := agent.New(agent.Config{Node: node, Cluster: newCluster()})

	for _, kind := range []string{fsm.CheckHTTP, fsm.CheckTCP, fsm.CheckGRPC} {
		t.Run(kind, func(t *testing.T) {
			var begun, ended atomic.Int64
			ctx, cancel := context.WithCancel(httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{
				ConnectStart: func(_, _ string) { begun.Add(1) },
				ConnectDone:  func(_, _ string, _ error) { ended.Add(1) },
			}))
			defer cancel()

			explainsTimeout := agent.NewOverload(func(ctx context.Context) (int, error) {
				return 0, a.Ask(ctx, addr, fsm.HealthCheck{Type: kind, Timeout: fsm.Duration(time.Hour)})
			}, agent.Activity{InUse: true})
			explainsTimeout(ctx, time.Now())
			eventually.True(t, "a second attempt", func() bool { return begun.Load() > 1 })

			cancel()
			eventually.True(t, "the end of all attempts", func() bool { return ended.Load() == begun.Load() })
		})
	}
}

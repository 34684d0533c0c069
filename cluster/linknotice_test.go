package cluster_test

import (
	"context"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/sim/simnet"
)

func TestOthersLearnThatANodesLargePacketsAreLost(t *testing.T) {
	virtual(t, func(t *testing.T) {
		w := newWard(t, 3)
		sender, others := w.followers()[0], w.except(w.followers()[0])
		setPaths := func(path simnet.Path) {
			for _, n := range others {
				w.network.SetPath(hostOf(sender.name), hostOf(n.name), path)
			}
		}
		awaitLinks := func(want int) {
			t.Helper()
			for range 40 {
				for _, n := range others { // a link is probed only while traffic fails on it
					ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
					_, _ = sender.Call(ctx, n.name, "link.echo", make([]byte, 3000))
					cancel()
				}
				if len(others[0].GossipedLinks()[sender.name]) == want && len(others[1].GossipedLinks()[sender.name]) == want {
					return
				}
				<-time.After(time.Second)
			}
			t.Fatalf("want %d links; the sender has %v, and another node knows %v", want, sender.BrokenLinks(), others[0].GossipedLinks())
		}

		setPaths(simnet.Path{MaxWrite: 1400})
		awaitLinks(2)
		setPaths(simnet.Path{})
		awaitLinks(0)
	})
}

package peer_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
)

func TestCheckReach(t *testing.T) {
	for name, c := range map[string]struct {
		hasStream, isBusy bool
		fault             fault
		want              peer.Reach
	}{
		"intact":                     {want: peer.Reached},
		"an old stream works":        {hasStream: true, fault: blocksDials, want: peer.Reached},
		"new connections are lost":   {fault: blocksDials, want: peer.Unreached},
		"they are rejected":          {fault: rejects, want: peer.Unreached},
		"the old stream is lost too": {hasStream: true, fault: dropsAll, want: peer.Unreached},
		"the node is busy":           {isBusy: true, want: peer.ReachUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWires(t, "a", "b")
				if c.hasStream {
					_ = w.call("a", "b", peer.Core, "echo", nil)
				}
				if c.isBusy {
					w.port("b").Handle("link.echo", func(ctx context.Context, _ []byte) ([]byte, error) {
						<-ctx.Done()
						return nil, nil
					})
				}

				w.set("a", "b", c.fault)
				if got := w.port("a").CheckReach(t.Context(), "b"); got != c.want {
					t.Errorf("got %d, want %d", got, c.want)
				}
			})
		})
	}
}

func TestANodeThatAnOldStreamReachesIsNotBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWires(t, "a", "b", "c")
		cb, bc := [2]string{"c", "b"}, [2]string{"b", "c"}
		w.talk(time.Second, ab)
		w.set("a", "b", blocksDials)
		w.set("c", "b", blocksDials)
		_ = w.call("a", "b", peer.Core, "echo", nil)
		w.talk(time.Minute, ab, ba, cb, bc)

		if links, blocked := w.port("a").BrokenLinks(), w.port("a").BlockedNodes(); len(links) != 1 || len(blocked) != 0 {
			t.Errorf("a has the broken links %v, and the blocked nodes %v", links, blocked)
		}
		if blocked := w.port("c").BlockedNodes(); !slices.Equal(blocked, []string{"b"}) {
			t.Errorf("c has the blocked nodes %v", blocked)
		}
	})
}

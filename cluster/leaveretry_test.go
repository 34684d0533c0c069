package cluster_test

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/peer"
)

// A leader that leaves transfers its leadership, and then sends the request on to its successor.
func TestALeavingLeaderRepeatsATransferThatTimesOut(t *testing.T) {
	timeout := errors.New("leadership transfer timeout")

	for name, tt := range map[string]struct {
		answers      []error
		winsLate     bool
		wantHandover bool
	}{
		"the second attempt succeeds": {answers: []error{timeout, nil}, wantHandover: true},
		"the target wins late":        {answers: []error{timeout}, winsLate: true, wantHandover: true},
		"all attempts time out":       {answers: []error{timeout, timeout, timeout}},
		"the target is down":          {answers: []error{errors.New("node n2 does not respond")}},
	} {
		t.Run(name, func(t *testing.T) {
			cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
				attempts := 0
				transfer := func() error {
					attempts++
					answer := tt.answers[min(attempts, len(tt.answers))-1]
					if tt.winsLate || answer == nil {
						f.Change(func(w *cluster.World) { w.Leader = "n2" })
					}
					return answer
				}
				f.Set(func(w *cluster.World) { w.Leader, w.Transfer = "n1", transfer })

				remove, _ := f.Members()
				err := remove("n1")
				if err == nil || errors.Is(err, peer.ErrNotLeader) != tt.wantHandover {
					t.Errorf("got %v; want a handover: %t", err, tt.wantHandover)
				}
				if got := strings.Count(f.Orders(time.Second), "transfer"); got != len(tt.answers) {
					t.Errorf("%d attempts, want %d", got, len(tt.answers))
				}
			})
		})
	}
}

// A removed node gets no more heartbeats, and the new cluster key can end its request before the reply.
func TestALeavingNodeAsksTheLastLeaderAgain(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		removes := func() {
			f.Change(func(w *cluster.World) { w.Leader, w.Others["n2"] = "", &cluster.Other{} })
		}
		f.Set(func(w *cluster.World) { w.Others["n2"] = &cluster.Other{Err: io.EOF, Asked: removes} })
		f.Confirm()

		must(t, f.Leave())
	})
}

package proxy_test

import (
	"context"
	"maps"
	"net/http"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

func respondsAsLeader(_, _ []byte) ([]byte, error) {
	return turnResponse("200", "text/plain", "paid"), nil
}

// The entry cannot reach the owner's node, but the leader of the key's stored shard can.
func TestTheEntryPassesOnTurnsForAnOwnerThatItCannotReach(t *testing.T) {
	f := newTurnFleet(t, fsm.Service{}, echoesTurn)
	f.ask(postTo("/lots/a", "1")).want(t, 200, "POST /|POST /lots/a 1")
	f.takeWith(respondsAsLeader)
	f.p.MarkNodeDead("web", "n")

	f.ask(postTo("/lots/a", "1")).want(t, 200, "paid")
	f.ask(getOf("/lots/a")).want(t, 200, "paid")
	response, err := f.p.SendOperatorRequest(t.Context(), durablekeys.OperatorRequest{Group: "web", Key: "a", Method: "POST", Target: "/"})
	if err != nil || response.Status != 200 {
		t.Errorf("an operator's request has got %+v: %v", response, err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if reply, err := f.run(ctx, "", "a", "1"); err == nil {
		t.Errorf("as the leader, it has sent a turn to a dead node, and got %q", reply)
	}
}

func TestTheEntrysOwnConnectionsLimitNoTurn(t *testing.T) {
	isOpen, end := make(chan struct{}), make(chan struct{})
	defer close(end)
	f := newTurnFleet(t, fsm.Service{Limits: fsm.ServiceLimits{MaxInFlightPerInstance: 1}}, func(http.ResponseWriter, *http.Request) {
		close(isOpen)
		<-end
	})
	f.takeWith(respondsAsLeader)

	dial(t, f.addr).send(getOf("/lots/a", "Accept: text/event-stream"))
	<-isOpen
	f.ask(postTo("/lots/a", "1")).want(t, 200, "paid")
}

func TestOnlyTheProgramsErrorsAreBlamedOnInstances(t *testing.T) {
	for kind, cause := range map[fsm.Kind]string{
		durablekeys.BadReply: "instance_5xx", durablekeys.OwnerLost: "broken", durablekeys.TimedOut: "timeout",
		fsm.OutOfMemory: "storage_full", fsm.Unavailable: "no_turn", fsm.UnknownOutcome: "no_turn", fsm.Internal: "no_turn", durablekeys.NoAnswer: "no_answer",
	} {
		f := newTurnFleet(t, fsm.Service{}, echoesTurn)
		f.takeWith(func(_, _ []byte) ([]byte, error) { return nil, fsm.Errorf(kind, "", "", "why") })
		f.ask(postTo("/lots/a", "1"))

		got := map[string]uint64{}
		eventually(t, "the error is counted", func() bool {
			f.p.Counts(func(_, instance string, count proxy.Count) {
				for c, n := range count.Failures {
					if instance == "" && n > 0 && count.Errors > 0 {
						got[proxy.Cause(c).String()] = n
					}
				}
			})
			return len(got) > 0
		})
		if !maps.Equal(got, map[string]uint64{cause: 1}) {
			t.Errorf("%s is counted as %v, want %s", kind, got, cause)
		}
	}
}

package proxy_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

func TestTheEndOfItsContextCutsAClientsTurnOff(t *testing.T) { testCutOff(t, "") }

func TestTheEndOfItsContextCutsATaskOff(t *testing.T) { testCutOff(t, durablekeys.KindTask) }

// testCutOff checks that the program sees the connection of a run close, before or after the head of its reply.
func testCutOff(t *testing.T, kind string) {
	for _, protocol := range []string{"", fsm.InstanceH2C} {
		arrived, closed := make(chan struct{}), make(chan struct{})
		f := newTurnFleet(t, fsm.Service{InstanceProtocol: protocol}, func(w http.ResponseWriter, r *http.Request) {
			switch turn, _ := io.ReadAll(r.Body); string(turn) {
			case "next":
				_, _ = io.WriteString(w, "200 served")
				return
			case "stream":
				_ = http.NewResponseController(w).Flush() // a failure would leave a hang
			}
			arrived <- struct{}{}
			<-r.Context().Done()
			closed <- struct{}{}
		})

		for n := range 10 { // more failures would eject the instance
			ctx, cancel := context.WithCancel(t.Context())
			go func() {
				<-arrived
				cancel()
			}()
			if _, err := f.run(ctx, kind, "a", []string{"hang", "stream"}[n%2]); !errors.Is(err, context.Canceled) {
				t.Fatalf("the turn has ended with %v", err)
			}
			<-closed
		}

		if reply, err := f.run(t.Context(), "", "a", "next"); reply != "200 served" {
			t.Errorf("the next turn has got %q, %v", reply, err)
		}
	}
}

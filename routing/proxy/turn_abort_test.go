package proxy_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestTheEndOfItsContextCutsAClientsTurnOff(t *testing.T) {
	for _, protocol := range []string{"", fsm.InstanceH2C} {
		arrived, closed := make(chan struct{}), make(chan struct{})
		f := newTurnFleet(t, fsm.Service{InstanceProtocol: protocol}, func(w http.ResponseWriter, r *http.Request) {
			if turn, _ := io.ReadAll(r.Body); string(turn) != "hang" {
				_, _ = io.WriteString(w, "200 served")
				return
			}
			arrived <- struct{}{}
			<-r.Context().Done()
			closed <- struct{}{}
		})

		for range 10 { // more failures would eject the instance
			ctx, cancel := context.WithCancel(t.Context())
			go func() {
				<-arrived
				cancel()
			}()
			if _, err := f.run(ctx, "", "a", "hang"); !errors.Is(err, context.Canceled) {
				t.Fatalf("the turn has ended with %v", err)
			}
			<-closed
		}

		if reply, err := f.run(t.Context(), "", "a", "next"); reply != "200 served" {
			t.Errorf("the next turn has got %q, %v", reply, err)
		}
	}
}

package proxy_test

import (
	"errors"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// The leader can tell a deploy from a failure of the program only if the error names the instance.
func TestATaskThatTheProxyGivesUpNamesItsOwner(t *testing.T) {
	for name, c := range map[string]struct {
		timeout time.Duration
		act     func(*turnFleet)
		want    fsm.Kind
	}{
		"the end of a drain": {time.Hour, func(f *turnFleet) {
			f.Drain("n", fsm.Healthy)
			f.giveTo("i1")
			f.Report("n", fsm.Stopping, "")
			f.Report("n", fsm.Stopped, "")
		}, durablekeys.OwnerLost},
		"an unhealthy owner": {time.Hour, func(f *turnFleet) {
			f.Report("n", fsm.Running, fsm.Unhealthy)
			f.giveTo("i1")
		}, durablekeys.OwnerLost},
		"a timeout": {50 * time.Millisecond, func(*turnFleet) {}, durablekeys.TimedOut},
	} {
		t.Run(name, func(t *testing.T) {
			arrived := make(chan struct{}, 1)
			f := newTurnFleet(t, fsm.Service{}, func(_ http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				arrived <- struct{}{}
				<-r.Context().Done()
			})

			ended := make(chan error, 1)
			d := &durablekeys.Delivery{Group: "web", Key: "a", TaskTimeout: c.timeout, IsLast: true}
			go func() {
				ended <- f.p.SendTurn(t.Context(), &durablekeys.Run{Group: "web", Key: "a", JSON: []byte("{}"), Kind: durablekeys.KindTask, Delivery: d})
			}()
			if c.want != durablekeys.TimedOut {
				<-arrived
			}
			c.act(f)
			f.sync()

			err := <-ended
			if lost, isLost := errors.AsType[*durablekeys.LostError](err); !isLost || lost.Instance != "n" || fsm.KindOf(err) != c.want {
				t.Errorf("got %#v, want the loss of n with the kind %s", err, c.want)
			}

			hasHung := false
			f.p.HungTasks(time.Hour, func(string) { hasHung = true })
			if c.want == durablekeys.TimedOut && !hasHung {
				t.Error("the task is not reported as hung")
			}
		})
	}
}

package proxy_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// movesOnce wants a session to leave e with this request, and to stay where it was answered.
func (f *fleet) movesOnce(cookie string) {
	f.t.Helper()
	r, c := f.visit(cookie)
	if r.StatusCode != 200 || c == nil {
		f.t.Fatalf("got %d from %q and no new cookie: a stand-in has answered", r.StatusCode, r.body)
	}
	f.stays(c.Value, r.body)
}

// TestInstanceStopsDuringRequest: the retry goes to the session's next instance.
func TestInstanceStopsDuringRequest(t *testing.T) {
	f := newStickyFleet(t, sticky)
	cookie := f.atE(func() {
		f.script("e", func(c *rawConn) {
			if c.head() == "" {
				return // a probe
			}
			f.Drain("e", fsm.Unknown)
			f.Report("e", fsm.Stopping, "")
			f.sync()
			c.reset()
		})
	})
	f.movesOnce(cookie)
}

// TestDrainingInstanceFails: a proxy that has not heard of the stop asks the cluster.
func TestDrainingInstanceFails(t *testing.T) {
	for name, start := range map[string]func(*fleet){
		"ejected":     func(f *fleet) { f.instance("e", refusing(t)) },
		"not ejected": func(f *fleet) { f.script("e", func(c *rawConn) { c.head(); c.reset() }) },
	} {
		t.Run(name, func(t *testing.T) {
			var unheard atomic.Pointer[fleet] // this node learns of the stop with its next command
			f := newSessionFleet(t, fsm.Service{
				Stickiness: fsm.Stickiness{Strategy: fsm.StickyTable, RefuseWithoutQuorum: true},
				Retry:      fsm.Retry{BudgetPercent: 100},
				Health:     fsm.ServiceHealth{ConsecutiveFailures: 1000, EjectFor: fsm.Duration(time.Minute)},
			}, withWake(time.Second, func(context.Context, fsm.Command) error {
				if f := unheard.Swap(nil); f != nil {
					f.Report("e", fsm.Stopping, "")
				}
				return nil
			}))
			for _, id := range []string{"b", "c", "d"} {
				f.script(id, named(id))
			}
			cookie := f.atE(func() { start(f) })
			f.Drain("e", fsm.Unknown)
			f.sync()
			for _, lost := range []bool{true, false} {
				f.lost.Store(lost)
				if r, c := f.visit(cookie); r.StatusCode != 200 || c != nil {
					t.Fatalf("before the stop, quorum lost %t: got %d and the cookie %v, want a stand-in", lost, r.StatusCode, c)
				}
			}
			unheard.Store(f)
			f.movesOnce(cookie)
		})
	}
}

// An answer that is not retried is passed on by the plan that asked for it, also if a newer one was consulted.
func TestAnswerKeepsItsPlan(t *testing.T) {
	f := newSessionFleet(t, fsm.Service{Stickiness: sticky})
	arrived, changed := make(chan struct{}), make(chan struct{})
	f.script("i1", func(c *rawConn) {
		c.head()
		close(arrived)
		select {
		case <-changed:
		case <-c.over:
		}
		c.say("HTTP/1.1 503 Service Unavailable\r\nContent-Length: 4\r\n\r\nbusy")
	})
	c := f.begin(post(""))
	<-arrived
	f.Group("web", &fsm.Service{})
	f.sync()
	close(changed)
	r := c.read("POST")
	r.want(t, 503, "busy")
	if got := r.Cookies(); len(got) != 1 || got[0].Value == "" {
		t.Errorf("the cookies are %v, want that of the new session", got)
	}
}

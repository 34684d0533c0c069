package proxy_test

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Requests for which there is no instance are held, and served when there is.
func TestHeldUntilThereIsAnInstance(t *testing.T) {
	f := newFleet(t, fsm.Service{})
	f.Run("web", "i0", "n1", refusing(t), fsm.Unknown)
	const n = 20
	replies := f.askAll(n)
	f.waits(n)
	f.handler("i1", echo)
	wantAll(t, replies, 200, "*")
}

func TestQueueIsBounded(t *testing.T) {
	f := newFleet(t, fsm.Service{
		Limits: fsm.ServiceLimits{MaxQueue: 1}, Timeouts: fsm.Timeouts{Queue: fsm.Duration(time.Hour)},
	})
	first := f.askAll(1)
	f.waits(1)
	r := f.ask(get)
	if r.want(t, 503, "*"); r.Header.Get("Retry-After") != "1" || f.p.Event("web", "queue_full") != 1 {
		t.Errorf("a full queue answers %v", r.Header)
	}

	f.handler("i1", echo)
	wantAll(t, first, 200, "*")
}

func TestQueueTimesOut(t *testing.T) {
	f := newFleet(t, fsm.Service{Timeouts: fsm.Timeouts{Queue: fsm.Duration(200 * time.Millisecond)}})
	r := f.ask(get)
	if r.want(t, 503, "*"); r.Header.Get("Retry-After") != "1" || f.p.Event("web", "queue_timeout") != 1 {
		t.Errorf("a wait that was too long answers %v", r.Header)
	}
}

// A request that is held when its service goes is told so at once.
func TestServiceGoesWhileHeld(t *testing.T) {
	f := newFleet(t, fsm.Service{Timeouts: fsm.Timeouts{Queue: fsm.Duration(time.Hour)}})
	got := f.askAll(1)
	f.waits(1)
	f.Group("web", nil)
	wantAll(t, got, 503, "*")
	f.ask(get).want(t, 404, "*")
}

// An instance never has more requests than it may, also while connections to
// it are made, and none of those that wait is forgotten.
func TestMaxInFlight(t *testing.T) {
	f := newFleet(t, fsm.Service{Limits: fsm.ServiceLimits{MaxInFlightPerInstance: 2}})
	var mu sync.Mutex
	busy := map[string]int{}
	instance := func(id string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			mu.Lock()
			busy[id]++
			n := busy[id]
			mu.Unlock()
			defer func() {
				mu.Lock()
				busy[id]--
				mu.Unlock()
			}()
			if n > 2 {
				w.WriteHeader(500)
			}
		}
	}
	f.handler("i1", instance("i1"))
	f.handler("i2", instance("i2"))
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			c := dial(t, f.addr)
			for range 50 {
				if r := c.ask(get); r.StatusCode != 200 {
					t.Errorf("got %d: an instance has too many", r.StatusCode)
				}
			}
		})
	}
	wg.Wait()
}

// However many instances are full, one that is free is found.
func TestOneIsFree(t *testing.T) {
	f := newFleet(t, fsm.Service{
		Limits: fsm.ServiceLimits{MaxInFlightPerInstance: 1}, Balancer: fsm.Balancer{Policy: fsm.BalanceRandom},
		Timeouts: fsm.Timeouts{Queue: fsm.Duration(time.Minute)},
	})
	release := make(chan bool)
	const n = 40
	addr := f.server(func(http.ResponseWriter, *http.Request) { <-release })
	for k := range n {
		f.Run("web", fmt.Sprint("i", k), "n1", addr, fsm.Healthy)
	}
	f.sync()
	replies := f.askAll(n)
	eventually(t, "each instance has one", func() bool { return f.p.UnderWay().Instances == n })
	f.wantEvents("queued", 0)
	close(release)
	wantAll(t, replies, 200, "")
}

// Those above the limit wait.
func TestMaxInFlightIsExact(t *testing.T) {
	f := newFleet(t, fsm.Service{Limits: fsm.ServiceLimits{MaxInFlightPerInstance: 2}})
	release := make(chan bool)
	f.handler("i1", func(http.ResponseWriter, *http.Request) { <-release })
	const n = 5
	replies := f.askAll(n)
	eventually(t, "all are somewhere", func() bool { c := f.p.UnderWay(); return c.Loads+c.Waiting == n })
	if c := f.p.UnderWay(); c.Loads != 2 || c.Instances != 2 {
		t.Errorf("an instance that may have 2 requests has %d", c.Loads)
	}
	close(release)
	wantAll(t, replies, 200, "")
}

func TestRateLimits(t *testing.T) {
	for _, l := range []fsm.ServiceLimits{{RequestsPerSecond: 3}, {RequestsPerSecondPerClient: 3}} {
		f := newFleet(t, fsm.Service{Limits: l})
		f.handler("i1", echo)
		c := dial(t, f.addr)
		var refused reply
		for range 10 {
			if r := c.ask(get); r.StatusCode != 200 {
				refused = r
				break
			}
		}
		if refused.Response == nil || refused.StatusCode != 429 || refused.Header.Get("Retry-After") != "1" {
			t.Errorf("%+v: got %+v", l, refused)
		}
	}
}

func TestConnectionLimits(t *testing.T) {
	for _, l := range []fsm.ServiceLimits{{MaxConnections: 2}, {MaxConnectionsPerClient: 2}} {
		t.Run(fmt.Sprint(l), func(t *testing.T) {
			f := newFleet(t, fsm.Service{Limits: l})
			f.handler("i1", echo)
			a, b := dial(t, f.addr), dial(t, f.addr)
			for range 3 { // the same connection counts once
				a.ask(get).want(t, 200, "*")
				b.ask(get).want(t, 200, "*")
			}
			c := dial(t, f.addr)
			if r := c.ask(get); r.StatusCode != 503 || !r.Close || r.Header.Get("Retry-After") == "" {
				t.Errorf("the third connection got %d", r.StatusCode)
			}
			a.Close()
			eventually(t, "a place is free", func() bool { return f.p.UnderWay().Counted == 1 })
			dial(t, f.addr).ask(get).want(t, 200, "*")
			b.Close()
			eventually(t, "another is free", func() bool { return f.p.UnderWay().Counted == 1 })
		})
	}
}

// A stream of HTTP/2 counts as a connection, as long as its request takes.
func TestConnectionLimitsOfStreams(t *testing.T) {
	for _, l := range []fsm.ServiceLimits{{MaxConnections: 1}, {MaxConnectionsPerClient: 1}} {
		t.Run(fmt.Sprint(l), func(t *testing.T) {
			f := newFleet(t, fsm.Service{Limits: l})
			here, answer := make(chan bool), make(chan bool)
			f.handler("i1", func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/slow" {
					here <- true
					<-answer
				}
			})
			tr := h2c.transport()
			defer tr.CloseIdleConnections()
			get := func(path string) int {
				r, err := (&http.Client{Transport: tr}).Get("http://" + f.addr + path)
				if err != nil {
					t.Error(err)
					return 0
				}
				_ = r.Body.Close()
				return r.StatusCode
			}
			slow := make(chan int)
			go func() { slow <- get("/slow") }()
			<-here
			if status := get("/"); status != 503 {
				t.Errorf("a second request at once got %d", status)
			}
			answer <- true
			if status := <-slow; status != 200 {
				t.Errorf("the first got %d", status)
			}
			eventually(t, "its place is free", func() bool { return f.p.UnderWay().Counted == 0 })
			if status := get("/"); status != 200 {
				t.Errorf("a request afterwards got %d", status)
			}
		})
	}
}

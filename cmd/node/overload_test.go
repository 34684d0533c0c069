package node_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// Requests per second. They are few, so that a busy machine keeps up under the race detector.
const (
	instanceRate = 40
	offeredRate  = 4 * instanceRate
)

// slowServers is a driver whose instances answer one request after another, at instanceRate.
type slowServers struct {
	driver.Driver
	t *testing.T
}

func (d slowServers) Start(ctx context.Context, spec driver.Spec) (driver.Status, error) {
	var (
		mu   sync.Mutex
		free time.Time // kept by the clock, so that a busy machine does not lower the capacity
	)
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		mu.Lock()
		wait := max(0, time.Until(free)) + time.Second/instanceRate
		free = time.Now().Add(wait)
		mu.Unlock()
		async.Sleep(r.Context(), wait)
	}))
	context.AfterFunc(d.t.Context(), s.Close)
	status, err := d.Driver.Start(ctx, spec)
	status.Address = s.Listener.Addr().String()
	return status, err
}

// offer sends requests at offeredRate through all nodes, whether or not they are answered, until the test ends.
// It skips those for which it is late, or that exceed maxPending: on a busy machine they would pile up and slow it further.
func offer(t *testing.T, nodes []*node.Node) {
	const maxPending = 150

	var wg sync.WaitGroup
	transport := &http.Transport{MaxIdleConnsPerHost: maxPending}
	t.Cleanup(transport.CloseIdleConnections)
	t.Cleanup(wg.Wait)

	var pending atomic.Int64
	send := func(to *node.Node) {
		defer pending.Add(-1)
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+to.Traffic(), nil)
		if resp, err := transport.RoundTrip(req); err == nil {
			_ = resp.Body.Close()
		}
	}
	wg.Go(func() {
		for k, began := 0, time.Now(); t.Context().Err() == nil; k++ {
			untilDue := time.Duration(k)*time.Second/offeredRate - time.Since(began)
			if untilDue < -time.Second/2 {
				continue
			}
			async.Sleep(t.Context(), max(0, untilDue))
			if pending.Load() < maxPending {
				pending.Add(1)
				wg.Go(func() { send(nodes[k%len(nodes)]) })
			}
		}
	})
}

// Two instances get the requests of four, and carry 20 % less than the policy says. Sized by
// their answers, they would stay two. It is not parallel, because its load runs in real time.
func TestAnOverloadedGroupGrowsUntilNoneWaits(t *testing.T) {
	// A trial compares with the responses of one evaluation. If these are too few to show a gain,
	// its verdict takes 30 s.
	const interval, trialPatience = 500 * time.Millisecond, 3 * time.Minute

	nodes := startNodes(t, true, func(c *config.Config, env *node.Environment) {
		c.EvaluationInterval, env.Drivers[0] = interval, slowServers{env.Drivers[0], t}
	})
	web := fsm.Group{Name: "web", Template: "web", MinSize: 1, Desired: 2, MaxSize: 12, Service: &fsm.Service{}}
	load := fsm.Policy{Group: "web", Name: "load", Type: fsm.PolicyTarget, Metric: "requests", Target: 1.25 * instanceRate, Mode: fsm.ModeShadow}
	propose(t, nodes, template("web", fsm.HealthCheck{Type: fsm.CheckNone}), fsm.PutGroup{Group: web}, fsm.PutPolicy{Policy: load})
	for _, n := range nodes {
		running(t, n, "web", 2, fsm.Healthy)
	}
	offer(t, nodes)
	var last fsm.Memory
	await := func(what string, holds func(e *fsm.Evaluation, waiting float64) bool) {
		eventuallyWithin(t, trialPatience, what, func() bool {
			m := nodes[0].Cluster().State().BasisOf(&web).Memory
			e := m.Last
			w, ok := e.Reading("waiting")
			if r, _ := e.Reading("requests"); e.At.After(last.Last.At) {
				// The shrink window would hide a wrong need from a test of the size.
				if waited, _ := last.Last.Reading("waiting"); m.Evaluations == last.Evaluations+1 && min(waited.Total, w.Total) > 20 && e.Need < e.From {
					t.Errorf("the need falls from %d to %d while requests wait", e.From, e.Need)
				}
				last = m
				t.Logf("%d serve, %v arrive, %v wait: need %d, size %d", e.Serving, r.Total, w.Total, e.Need, e.To)
			}
			return ok && !w.Partial && holds(&e, w.Total)
		})
	}
	await("requests wait inside the instances", func(_ *fsm.Evaluation, waiting float64) bool { return waiting > 20 })
	load.Mode = fsm.ModeOn
	propose(t, nodes, fsm.PutPolicy{Policy: load})
	await("the group has grown, and none waits", func(e *fsm.Evaluation, waiting float64) bool { return e.Serving > 4 && waiting == 0 })
}

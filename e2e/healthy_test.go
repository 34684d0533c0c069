//go:build linux

package e2e_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// loadPeriod is the time from one rise of the load to the next.
const loadPeriod = 150 * time.Second

// healthyRun is a cluster in which nothing goes wrong, and the counts of what it has done.
type healthyRun struct {
	f *fleet

	requests, reports, writes, batches, rollouts, manualSizes, polls atomic.Int64

	mu sync.Mutex
	// sizes has the autoscaler's changes by their time.
	sizes map[time.Time]client.SizeChange
	// alarms counts the polls that showed a finding, by its code and name.
	alarms map[string]int
}

// TestHealthyHour rolls out, scales and writes keys under load, beside a heavy tenant and batches of slow tasks. No node
// may report a problem or a warning, nobody may be notified, no replica may be dropped, and no goroutine may leak. The
// nodes use the wan profile, so that other tests can run beside it.
func TestHealthyHour(t *testing.T) {
	t.Parallel()
	full(t)
	length := time.Duration(trials(24)) * loadPeriod // an hour

	f := newFleet(t, 3, pythonFlags(t)...)
	for _, n := range f.nodes {
		n.flags = []string{"--debug-addr", n.debugAddr(), "--internal-addr", n.ip}
	}
	f.startAll()
	f.whole()
	receiver := f.notified()
	h := &healthyRun{f: f, sizes: map[time.Time]client.SizeChange{}, alarms: map[string]int{}}

	var pollers sync.WaitGroup
	polling, stopPolling := context.WithCancel(t.Context())
	defer pollers.Wait()
	defer stopPolling()
	for _, n := range f.nodes {
		pollers.Go(func() { repeat(polling, 2*time.Second, func(int) { h.poll(n) }) })
	}

	h.deploy()
	h.work(length)
	stopPolling()
	pollers.Wait()

	for _, e := range receiver.events() {
		t.Errorf("notified at %s: %s %s %s: %s", e.At.Format(time.TimeOnly), e.Type, e.Code, e.Name, e.Message)
	}
	for _, n := range f.nodes {
		h.checkGoroutines(n)
	}
	h.summarize(length, receiver)
}

func (n *node) debugAddr() string { return net.JoinHostPort(n.ip, "6060") }

// checkGoroutines fails the test if a node has a goroutine that nothing can wake any more.
func (h *healthyRun) checkGoroutines(n *node) {
	t := h.f.t
	response, err := n.http.Get("http://" + n.debugAddr() + "/debug/pprof/goroutineleak?debug=1")
	must(t, err)
	defer response.Body.Close()

	profile, err := io.ReadAll(response.Body)
	must(t, err)
	if !bytes.HasPrefix(profile, []byte("goroutineleak profile: total 0\n")) {
		h.failf("%s has leaked goroutines: %s", n.name, profile)
	}
}

// repeat calls a function with a pause before each call, until the context ends.
func repeat(ctx context.Context, pause time.Duration, do func(turn int)) {
	for turn := 0; async.Sleep(ctx, pause); turn++ {
		do(turn)
	}
}

// deploy creates a group that follows its load, one that is scaled by hand, a sticky one, a durable one, and a keyspace.
func (h *healthyRun) deploy() {
	f := h.f
	f.putPython("web")
	f.putPython("api")
	f.cli("deploy", "web", "--host", "web.test", "--min", "2", "--max", "5", "--scale-on", "requests=6", "--shrink-window", "20s", "--bake", "5s")
	f.cli("deploy", "api", "--host", "api.test", "--min", "1", "--max", "3", "--bake", "5s")
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 16})

	s := &story{fleet: f}
	s.deploy("app", "--host", "app.test", "--min", "3", "--sessions", "sticky", "--env", "DELAY=0.02")
	s.deploy("jobs", "--host", "jobs.test", "--min", "2", "--shard-key", "path:1", "--turns", "--handles", "tasks", "--task-concurrency", "8", "--env", "DELAY=0")

	for _, n := range f.nodes {
		for _, host := range []string{"web.test", "api.test", "app.test"} {
			eventually(f.t, settleDeadline, "a route to "+host, func() error { return n.request(f.t.Context(), host, "/") })
		}
	}
}

// work runs the load and the operations. What has begun by the end is finished.
func (h *healthyRun) work(length time.Duration) {
	ctx, cancel := context.WithTimeout(h.f.t.Context(), length)
	defer cancel()
	began := time.Now()

	var wg sync.WaitGroup
	wg.Go(func() {
		repeat(ctx, time.Second/2, func(turn int) {
			h.request(turn, "api.test")
			h.request(turn, "web.test")
		})
	})
	for range 3 {
		wg.Go(func() {
			repeat(ctx, time.Second/5, func(turn int) {
				if time.Since(began)%loadPeriod < loadPeriod/3 {
					h.request(turn, "web.test")
				}
			})
		})
	}
	wg.Go(func() { h.serveTenants(ctx, began) })
	wg.Go(func() { repeat(ctx, time.Second, func(turn int) { h.startTasks(turn, `{}`) }) })
	wg.Go(func() { repeat(ctx, loadPeriod*2/3, h.startBatch) })
	wg.Go(func() { repeat(ctx, time.Second/2, h.writeKey) })
	wg.Go(func() { repeat(ctx, time.Second/2, h.checkReplicas) })
	wg.Go(func() { repeat(ctx, 25*time.Second, h.operate) })
	wg.Wait()
}

// serveTenants runs the clients of the sticky group. Six send quick requests. In the second half of each period, the
// seventh asks for three reports at a time, which take 2 s each, and so outnumber the quick requests of its instance.
func (h *healthyRun) serveTenants(ctx context.Context, began time.Time) {
	var wg sync.WaitGroup
	for range 6 {
		light := &guest{group: "app"}
		wg.Go(func() { repeat(ctx, 2*time.Second, func(turn int) { h.visit(light, turn, "/") }) })
	}

	heavy := &guest{group: "app"}
	h.visit(heavy, 0, "/")
	for range 3 {
		wg.Go(func() {
			repeat(ctx, time.Second/4, func(turn int) {
				if time.Since(began)%loadPeriod > loadPeriod/2 {
					h.reports.Add(1)
					h.visit(heavy, turn, "/report")
				}
			})
		})
	}
	wg.Wait()
}

func (h *healthyRun) visit(g *guest, turn int, path string) {
	h.requests.Add(1)
	if _, err := g.get(h.f.t.Context(), h.nodeFor(turn), path); err != nil {
		h.failf("a request to app.test failed: %v", err)
	}
}

// startBatch starts 150 tasks of 2 s each, where the usual ones take no time. They become due within a minute, ten at a
// time, so none waits the 10 s that make it late.
func (h *healthyRun) startBatch(int) {
	var tasks []string
	for wave := range 15 {
		tasks = append(tasks, fmt.Sprintf(`{"delay": %d, "body": {"seconds": 2}}`, 4*wave))
	}

	for key := range 10 {
		h.startTasks(key, tasks...)
	}
	h.batches.Add(1)
}

func (h *healthyRun) startTasks(turn int, tasks ...string) {
	h.requests.Add(1)
	if err := h.nodeFor(turn).startTasks(h.f.t.Context(), "jobs", fmt.Sprint("key", turn%20), tasks...); err != nil {
		h.failf("a request to jobs.test failed: %v", err)
	}
}

func (h *healthyRun) nodeFor(turn int) *node { return h.f.nodes[turn%len(h.f.nodes)] }

// failf fails the test, with the time of day by which to find the event in the nodes' logs.
func (h *healthyRun) failf(format string, args ...any) {
	h.f.t.Helper()
	h.f.t.Errorf("%s %s", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

func (h *healthyRun) request(turn int, host string) {
	h.requests.Add(1)
	err := h.nodeFor(turn).request(h.f.t.Context(), host, "/")
	if err != nil {
		h.failf("a request to %s failed: %v", host, err)
	}
}

func (h *healthyRun) writeKey(turn int) {
	h.writes.Add(1)
	_, err := h.nodeFor(turn).cli().PutKey(h.f.t.Context(), "orders", fmt.Sprint(turn%500), fmt.Append(nil, turn), 0)
	if err != nil {
		h.failf("a write of a key failed: %v", err)
	}
}

// checkReplicas fails the test if a shard lacks a replica. One that is left out for being slow stays out for several seconds.
func (h *healthyRun) checkReplicas(turn int) {
	shards, err := h.nodeFor(turn).cli().ListShards(h.f.t.Context(), "orders")
	if err != nil {
		h.failf("the shards cannot be listed: %v", err)
		return
	}

	for _, s := range shards.Items {
		if len(s.InSync) < len(h.f.nodes) {
			h.failf("shard %d has dropped a replica: only %v are in sync", s.Shard, s.InSync)
			return
		}
	}
}

// operate runs the next command of an operator's round.
func (h *healthyRun) operate(turn int) {
	round := []struct {
		count *atomic.Int64
		args  []string
	}{
		{&h.rollouts, []string{"deploy", "web", "--label", fmt.Sprint("turn=", turn)}},
		{&h.manualSizes, []string{"group", "scale", "api", "3", "--wait"}},
		{&h.rollouts, []string{"group", "restart", "api"}},
		{&h.manualSizes, []string{"group", "scale", "api", "1", "--wait"}},
		{&h.rollouts, []string{"deploy", "api", "--label", fmt.Sprint("turn=", turn)}},
	}
	step := round[turn%len(round)]

	out, code := paceline(h.f.t.Context(), append(step.args, "-e", h.nodeFor(turn).api())...)
	if code != 0 {
		h.failf("%v: exit status %d: %s", step.args, code, out)
		return
	}
	step.count.Add(1)
}

// poll reads a node's status, and fails the test for each finding in it.
func (h *healthyRun) poll(n *node) {
	ctx, cancel := n.ctx(settleDeadline)
	defer cancel()
	st, err := n.cli().Status(ctx, client.Once())
	if err != nil {
		h.failf("%s has no status: %v", n.name, err)
		return
	}
	h.polls.Add(1)

	h.mu.Lock()
	defer h.mu.Unlock()
	for _, change := range st.Changes {
		if change.Policy != "" {
			h.sizes[change.At.UTC()] = change
		}
	}
	for _, p := range findingsOfFaults(st) {
		h.alarms[p.Code+" "+p.Name]++
		h.failf("%s reports the %s %s: %s", n.name, p.Severity, p.Code, p.Message)
	}
}

// summarize logs the counts, and fails a run that was long enough for everything but has left something out.
func (h *healthyRun) summarize(length time.Duration, receiver *webhookReceiver) {
	var grown, shrunk int
	for _, change := range h.sizes {
		if change.To > change.From {
			grown++
		} else {
			shrunk++
		}
	}

	receiver.mu.Lock()
	heartbeats := receiver.heartbeats - 1 // the first is the notifier's test
	receiver.mu.Unlock()

	h.f.t.Logf("%s: %d requests, %d writes of keys, %d rollouts, %d size changes by hand, %d up and %d down by the autoscaler",
		length, h.requests.Load(), h.writes.Load(), h.rollouts.Load(), h.manualSizes.Load(), grown, shrunk)
	h.f.t.Logf("%d reports for the heavy tenant, %d batches of tasks", h.reports.Load(), h.batches.Load())
	h.f.t.Logf("%d polls of status, with the findings %v; %d notifications, %d heartbeats", h.polls.Load(), h.alarms, len(receiver.events()), heartbeats)

	if length > loadPeriod && min(grown, shrunk, heartbeats, int(h.rollouts.Load()), int(h.manualSizes.Load()), int(h.reports.Load()), int(h.batches.Load())) == 0 {
		h.f.t.Error("the run lacks rollouts, size changes, reports, batches or heartbeats, so its silence proves nothing")
	}
}

//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// causeNamedWithin is how soon status must name the cause of an event.
	causeNamedWithin = time.Minute
	// A wrong cause counts once status has named it wrongLooks times in a row: the nodes' reports arrive one by one.
	lookPause  = 2 * time.Second
	wrongLooks = 3

	visitPause = 100 * time.Millisecond
	writePause = 500 * time.Millisecond
)

// harmless are the warnings that follow any repair for a while, and accuse nothing.
var harmless = []string{"instances_concentrated", "replicas_catching_up"}

// story is the cluster of one event. From begin to end it checks what must hold in every event: status names no wrong
// cause and falls quiet, and no acknowledged write is lost.
type story struct {
	*fleet
	reader     *client.Client
	stopChecks []func()
	// observe, if set, also gets each status that the checks read.
	observe func(*client.Status)

	mu           sync.Mutex
	causes       []expected
	accusations  map[string]int // by finding, the looks in a row
	acknowledged []string       // keys
}

// newStory starts a cluster of three nodes, with a keyspace.
func newStory(t *testing.T, flags ...string) *story {
	t.Helper()
	return storyOf(newFleet(t, 3, flags...))
}

// storyOf starts a fleet that is laid out.
func storyOf(f *fleet) *story {
	f.t.Helper()
	f.flags = append(f.flags, pythonFlags(f.t)...)
	for _, n := range f.nodes {
		if n.ns == "" { // or all nodes of this machine would need the same port for a link
			n.flags = append(n.flags, "--internal-addr", n.ip)
		}
	}
	f.startAll()
	f.whole()
	f.reachesNewestLevel()
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 4})
	return &story{fleet: f, reader: f.any()}
}

// begin starts the checks. They ask a witness, which the event does not hit.
func (s *story) begin(witness *node) {
	s.t.Helper()
	awaitStatus(s.t, "quiet before the event", clearedWithin, s.nodes, isQuiet)
	s.stopChecks = []func(){
		keepDoing(s.t, writePause, func(_ context.Context, turn int) { s.write(witness, fmt.Sprint("order-", turn)) }),
		keepDoing(s.t, lookPause, func(context.Context, int) { _ = statusHolds([]*node{witness}, s.noteWrongCauses) }),
	}
}

func (s *story) write(at *node, key string) {
	ctx, cancel := at.ctx(attemptDeadline)
	defer cancel()
	if _, err := at.cli().PutKey(ctx, "orders", key, []byte(key), 0); err != nil {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.acknowledged = append(s.acknowledged, key)
}

func (s *story) writes() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.acknowledged)
}

// hasCauses declares what status may name as a first cause. It comes before the fault.
func (s *story) hasCauses(causes ...expected) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.causes = append(s.causes, causes...)
}

// noteWrongCauses fails the test for a finding whose first cause is none of the event's.
func (s *story) noteWrongCauses(st *client.Status) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.observe != nil {
		s.observe(st)
	}

	before := s.accusations
	s.accusations = map[string]int{}
	for _, p := range slices.Concat(st.Problems, st.Warnings) {
		first := p
		if p.Cause.Code != "" {
			first = client.StatusProblem{Code: p.Cause.Code, Name: p.Cause.Name}
		}
		isRight := slices.ContainsFunc(s.causes, func(e expected) bool { return e.matches(first) })
		if isRight || slices.Contains(harmless, p.Code) {
			continue
		}

		id := p.Code + " " + p.Name
		s.accusations[id] = before[id] + 1
		if s.accusations[id] == wrongLooks {
			s.t.Errorf("status names a wrong cause: %s (cause %v): %s", id, p.Cause, p.Message)
		}
	}
	return nil
}

// names waits until some nodes name a cause.
func (s *story) names(cause expected, at ...*node) {
	s.t.Helper()
	awaitStatus(s.t, fmt.Sprint("naming ", cause.codes), causeNamedWithin, at, cause.named)
}

func isQuiet(st *client.Status) error {
	if found := findingsOfFaults(st); len(found) > 0 {
		return fmt.Errorf("%s reports %+v", st.Node, found)
	}
	return nil
}

// end follows the repair of the fault.
func (s *story) end() {
	s.t.Helper()
	awaitStatus(s.t, "quiet", clearedWithin, s.nodes, isQuiet)
	for _, stop := range s.stopChecks {
		stop()
	}

	c := s.any()
	for _, key := range s.writes() {
		if value, _, err := c.GetKey(s.t.Context(), "orders", key); err != nil || string(value) != key {
			s.t.Errorf("the acknowledged key %s has %q: %v", key, value, err)
		}
	}
	s.t.Logf("%d acknowledged writes were checked", len(s.writes()))
}

// lasts keeps a fault for a time, and checks something at each look meanwhile.
func (s *story) lasts(d time.Duration, check func() error) {
	s.t.Helper()
	for until := time.Now().Add(d); time.Now().Before(until) && async.Sleep(s.t.Context(), lookPause); {
		if err := check(); err != nil {
			s.t.Error(err)
			s.pause(time.Until(until))
		}
	}
}

// pause is a part of a fault's rhythm.
func (s *story) pause(d time.Duration) { async.Sleep(s.t.Context(), d) }

// await is [eventually] for what takes minutes: it looks seldom.
func (s *story) await(within time.Duration, what string, check func() error) {
	s.t.Helper()
	began := time.Now()
	for err := check(); err != nil; err = check() {
		if time.Since(began) > within || !async.Sleep(s.t.Context(), lookPause/4) {
			s.t.Fatalf("not within %s: %s: %v", within, what, err)
		}
	}
	s.t.Logf("%s after %.0f s", what, time.Since(began).Seconds())
}

// visitors sends ten requests a second for web to some nodes. The returned function stops them, and fails the test
// if more than a share has failed.
func (s *story) visitors(nodes ...*node) (failAtMost func(share float64)) {
	var mu sync.Mutex
	var sent int
	var failures []error
	stop := keepDoing(s.t, visitPause, func(_ context.Context, turn int) {
		err := nodes[turn%len(nodes)].request(s.t.Context(), "web.test", "/")

		mu.Lock()
		defer mu.Unlock()
		sent++
		if err != nil {
			failures = append(failures, err)
		}
	})

	return func(share float64) {
		s.t.Helper()
		stop()
		s.t.Logf("%d of %d requests failed", len(failures), sent)
		if float64(len(failures)) > share*float64(sent) {
			s.t.Errorf("more than %.0f%% of the requests failed, the first with: %v", 100*share, failures[0])
		}
	}
}

// group returns the status of a group, which must be readable.
func (s *story) group(name string) *client.GroupStatus {
	s.t.Helper()
	st, err := s.reader.GroupStatus(s.t.Context(), name)
	must(s.t, err)
	return st
}

// hasSize is the check that the desired size of web is within a range.
func (s *story) hasSize(least, most int) func() error {
	return func() error {
		if size := s.group("web").Desired; size < least || size > most {
			return fmt.Errorf("web has the size %d, want %d to %d", size, least, most)
		}
		return nil
	}
}

// runsOnly is the check that web has converged on a number of instances of one version.
func (s *story) runsOnly(version, size int) func() error {
	return func() error {
		st := s.group("web")
		if !st.Converged || st.Version != version || st.Healthy != size || len(st.Versions) != 1 {
			return fmt.Errorf("%d of %d are healthy, in the versions %+v: %s", st.Healthy, st.Desired, st.Versions, st.Explanation)
		}
		return nil
	}
}

// isHealthy is the check that a group has all its instances.
func (s *story) isHealthy(group string) func() error {
	return func() error {
		if st := s.group(group); st.Healthy < st.Desired {
			return fmt.Errorf("%d of %d are healthy: %s", st.Healthy, st.Desired, st.Explanation)
		}
		return nil
	}
}

// staysOff is the check that web is whole without a node.
func (s *story) staysOff(n *node) func() error {
	return func() error {
		if count := s.instancesByNode("web")[n.name]; count > 0 {
			return fmt.Errorf("%d instances are on %s", count, n.name)
		}
		return s.isHealthy("web")()
	}
}

// replaces is the check that an instance of web has ended, and that the group is whole.
func (s *story) replaces(old fsm.Instance) func() error {
	return func() error {
		st := s.group("web")
		isLeft := slices.ContainsFunc(st.Instances, func(i fsm.Instance) bool { return i.ID == old.ID && !i.State.Terminal() })
		if isLeft || !st.Converged {
			return fmt.Errorf("%v: %s", st.States, st.Explanation)
		}
		return nil
	}
}

// launches counts the instances of web that were launched since a time.
func (s *story) launches(since time.Time) (count int) {
	for _, a := range s.activities(since) {
		if a.Type == fsm.ActivityLaunched || a.Type == fsm.ActivityReplaced {
			count += a.Count
		}
	}
	return count
}

// activities returns the activities of web since a time.
func (s *story) activities(since time.Time) []fsm.Activity {
	s.t.Helper()
	list, err := s.any().Activities(s.t.Context(), "web")
	must(s.t, err)
	return slices.DeleteFunc(list.Items, func(a fsm.Activity) bool { return !a.At.After(since) })
}

// instancesByNode counts the active instances of a group.
func (s *story) instancesByNode(group string) map[string]int {
	count := map[string]int{}
	for _, i := range s.group(group).Instances {
		if i.State.Active() {
			count[i.Node]++
		}
	}
	return count
}

// bystander returns a node that neither leads nor runs the database.
func (s *story) bystander() *node {
	s.t.Helper()
	busy := slices.Collect(maps.Keys(s.instancesByNode("db")))
	others := s.others(s.leader())
	return others[slices.IndexFunc(others, func(n *node) bool { return !slices.Contains(busy, n.name) })]
}

// push keeps pushing a value of the metric "jobs" of web.
func (s *story) push(value float64) (stop func()) { return s.pushAs("jobs", value) }

// pushAs keeps pushing a value of a metric of web.
func (s *story) pushAs(metric string, value float64) (stop func()) {
	c := s.any()
	return keepDoing(s.t, 2*time.Second, func(ctx context.Context, _ int) {
		_, _ = c.PushMetrics(ctx, "web", client.MetricsRequest{Samples: []client.MetricSample{{Metric: metric, Value: value}}}) // the size is the judge
	})
}

// losePower ends a node together with its instances.
func (n *node) losePower() {
	n.f.t.Helper()
	n.signalAll(syscall.SIGKILL)
	n.gone()
}

// TestPlantedWrongCause gives the check of causes a status that blames a group for the fault of its node.
func TestPlantedWrongCause(t *testing.T) {
	down := client.StatusProblem{Code: "node_down", Name: "n3"}
	blamed := client.StatusProblem{Code: "requests_failing", Name: "web"}
	excused := blamed
	excused.Cause = client.ProblemRef{Code: down.Code, Name: down.Name}

	for want, finding := range []client.StatusProblem{excused, blamed} {
		recorder := &errorRecorder{TB: t}
		s := &story{fleet: &fleet{t: recorder}}
		s.hasCauses(absent(&node{name: "n3"}))
		for range 2 * wrongLooks {
			must(t, s.noteWrongCauses(&client.Status{Problems: []client.StatusProblem{down, finding}}))
		}

		if len(recorder.errors) != want {
			t.Errorf("%+v: got %q, want %d errors", finding, recorder.errors, want)
		}
	}
}

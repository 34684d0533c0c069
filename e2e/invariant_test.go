//go:build linux

package e2e_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/async"
)

// What status promises.
const (
	namedWithin   = 30 * time.Second
	clearedWithin = 2 * time.Minute
)

// statusPause is the time between two reads of status, each of which asks all nodes.
const statusPause = 200 * time.Millisecond

// expected is a problem or warning: any of some codes, about a node, group or keyspace.
type expected struct {
	name  string
	codes []string
}

// absent is how status names a node that does not respond, before and after the leader has marked it.
func absent(n *node) expected {
	return expected{n.name, []string{"node_unreachable", "node_down"}}
}

func about(name string, codes ...string) expected { return expected{name, codes} }

func (e expected) matches(p client.StatusProblem) bool {
	return p.Name == e.name && slices.Contains(e.codes, p.Code)
}

// named is the check that a status has the finding.
func (e expected) named(st *client.Status) error {
	found := slices.Concat(st.Problems, st.Warnings)
	if !slices.ContainsFunc(found, e.matches) {
		return fmt.Errorf("%s is silent about %v of %s; it reports %+v", st.Node, e.codes, e.name, found)
	}
	return nil
}

// noProblems is the check that a status has no problem. It may have warnings, as after many elections.
// The groups that [load] resizes are left out: by design, no node can run their instances.
func noProblems(st *client.Status) error {
	problems := slices.DeleteFunc(st.Problems, func(p client.StatusProblem) bool {
		return p.Kind == client.ProblemGroup && strings.HasPrefix(p.Name, "size-")
	})
	if len(problems) > 0 {
		return fmt.Errorf("%s still reports %+v", st.Node, problems)
	}
	return nil
}

// statusHolds reads the status of each node, and returns the first failure of a check.
func statusHolds(nodes []*node, check func(*client.Status) error) error {
	for _, n := range nodes {
		ctx, cancel := n.ctx(attemptDeadline)
		st, err := n.cli().Status(ctx, client.Once())
		cancel()
		if err != nil {
			return fmt.Errorf("%s has no status: %w", n.name, err)
		}

		err = check(st)
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitStatus waits until a check holds at all of some nodes.
func awaitStatus(t testing.TB, what string, within time.Duration, nodes []*node, check func(*client.Status) error) {
	t.Helper()
	began := time.Now()
	for {
		isLast := time.Since(began) > within
		err := statusHolds(nodes, check)
		if err == nil {
			t.Logf("status: %s after %.1f s", what, time.Since(began).Seconds())
			return
		}
		if isLast || !async.Sleep(t.Context(), statusPause) {
			t.Errorf("status: not %s within %s: %v", what, within, err)
			return
		}
	}
}

// statusNames is the first half of the invariant of fault tests: a fault that lasts is named at every node of the majority.
func statusNames(t testing.TB, majority []*node, fault expected) {
	t.Helper()
	awaitStatus(t, "named", namedWithin, majority, fault.named)
}

// statusClears is the second half: once all has healed, no node reports a problem.
func statusClears(t testing.TB, nodes []*node) {
	t.Helper()
	awaitStatus(t, "cleared", clearedWithin, nodes, noProblems)
}

// holdsFault reports whether a round of a test keeps its fault until status names it. The other rounds
// heal at once, which is quicker and meets other races.
func holdsFault(round int) bool { return isFull() && round == 0 }

// errorRecorder keeps the errors that would fail a test.
type errorRecorder struct {
	testing.TB
	errors []string
}

func (r *errorRecorder) Errorf(format string, args ...any) {
	r.errors = append(r.errors, fmt.Sprintf(format, args...))
}

// TestPlantedSilence gives the invariant a majority whose last node reports something else than the first.
func TestPlantedSilence(t *testing.T) {
	reporting := func(name string, problems ...client.StatusProblem) *node {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(client.Status{Node: name, Problems: problems})
		}))
		t.Cleanup(server.Close)

		n := &node{f: &fleet{t: t}, name: name, public: server.Listener.Addr().String(), http: server.Client()}
		must(t, n.connect())
		return n
	}
	down := client.StatusProblem{Code: "node_down", Name: "n3"}
	named := absent(&node{name: "n3"}).named

	for name, c := range map[string]struct {
		nodes []*node
		check func(*client.Status) error
		want  string
	}{
		"both name it":    {[]*node{reporting("n1", down), reporting("n2", down)}, named, ""},
		"one is silent":   {[]*node{reporting("n1", down), reporting("n2")}, named, "n2 is silent"},
		"another node":    {[]*node{reporting("n1", down), reporting("n2", client.StatusProblem{Code: "node_down", Name: "n1"})}, named, "n2 is silent"},
		"another code":    {[]*node{reporting("n1", down), reporting("n2", client.StatusProblem{Code: "disk_full", Name: "n3"})}, named, "n2 is silent"},
		"both are clear":  {[]*node{reporting("n1"), reporting("n2")}, noProblems, ""},
		"a problem stays": {[]*node{reporting("n1"), reporting("n2", down)}, noProblems, "n2 still reports"},
	} {
		recorder := &errorRecorder{TB: t}
		awaitStatus(recorder, name, 0, c.nodes, c.check)

		got := strings.Join(recorder.errors, "\n")
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

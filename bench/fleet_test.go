package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

func TestParseFleet(t *testing.T) {
	for _, bad := range [][]string{
		{"-nodes", "2"}, {"-nodes", "x"}, {"-nodes", "101"}, {"-run", "dance"}, {"-idle", "0s"}, {"-instances", "0"}, {"-port-base", "19900"},
		{"-baseline", "old", "-run", "rollout"},
	} {
		if _, err := parseFleet(bad); err == nil {
			t.Errorf("%v was accepted", bad)
		}
	}

	o, err := parseFleet([]string{"-nodes", "50,3,50"})
	if err != nil || !slices.Equal(o.sizes, []int{3, 50}) || len(o.phases) != len(fleetPhases) {
		t.Errorf("parsed %+v, %v", o, err)
	}
}

// sleeper is a voter whose process is a shell script.
func sleeper(t *testing.T, name, script string) *agent {
	t.Helper()
	p := &proc{binary: "/bin/sh", args: []string{"-c", script}, log: filepath.Join(t.TempDir(), "log"), session: true}
	n := &agent{keyNode: &keyNode{proc: p, name: name}, voter: true}
	must(t, n.launch())
	t.Cleanup(n.stop)
	return n
}

// fakeFleet is a run on one leader, whose API is the handler.
func fakeFleet(t *testing.T, api http.HandlerFunc) *fleetRun {
	t.Helper()
	s := httptest.NewServer(api)
	t.Cleanup(s.Close)

	n := sleeper(t, "n1", "exec sleep 60")
	n.api = s.Listener.Addr().String()
	return &fleetRun{
		fleetOptions: &fleetOptions{deadline: time.Minute, instances: 2, log: t.Logf}, report: newFleetReport(t.Logf),
		agents: &agents{nodes: []*agent{n}, voters: 1, leader: n, http: s.Client(), log: t.Logf},
	}
}

// wantRows looks for lines in the table, whatever the widths of its columns.
func wantRows(t *testing.T, r *fleetReport, rows ...string) {
	t.Helper()
	var out bytes.Buffer
	must(t, r.print(&out))
	table := strings.Join(strings.Fields(out.String()), " ")
	for _, row := range rows {
		if !strings.Contains(table, row) {
			t.Errorf("the table lacks %q:\n%s", row, out.String())
		}
	}
}

func TestFleetReportsIncompletePhasesAndElections(t *testing.T) {
	var term atomic.Uint64
	f := fakeFleet(t, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintf(w, `{"leader":"n1","term":%d}`, term.Load())
	})

	f.runPhase(t.Context(), fleetPhase{name: "late", measure: func(f *fleetRun, ctx context.Context) error {
		term.Add(2)
		f.deadline = time.Millisecond
		defer func() { f.deadline = time.Minute }()
		return f.timed(ctx, rowReady, time.Now(), time.Millisecond, func(context.Context) error { return errors.New("n7 is away") })
	}})
	f.runPhase(t.Context(), fleetPhase{name: "planned", measure: func(f *fleetRun, _ context.Context) error {
		term.Add(1)
		f.plannedTerms++
		return nil
	}})

	wantRows(t, f.report,
		"late all nodes ready: timeouts 1", "late unplanned Raft terms 2", "n7 is away",
		"planned unplanned Raft terms 0")
}

func TestFleetIdleFigures(t *testing.T) {
	f := fakeFleet(t, http.NotFound)
	leader := f.agents.leader.pid()
	f.agents.nodes = make([]*agent, 4)
	f.report.leaderCostPerNode = 1

	before := map[int]agentUsage{leader: {cpu: time.Second}, -1: {}, -2: {}, -3: {}}
	after := map[int]agentUsage{leader: {9 * time.Second, 70}, -1: {time.Second, 40}, -2: {time.Second, 41}, -3: {3 * time.Second, 45}}
	must(t, f.recordIdle(before, after, 100*time.Second))
	wantRows(t, f.report,
		"leader % of a core 8", "smaller fleet 2", "median % of a core 1",
		"worst % of a core 3", "leader MiB 70", "median MiB 41")

	delete(after, -3)
	if f.recordIdle(before, after, time.Second) == nil {
		t.Error("an agent that exited went unnoticed")
	}
}

func TestFleetComparesWithTheBaseline(t *testing.T) {
	f := fakeFleet(t, http.NotFound)
	f.report.peer = baseline
	old := *f
	old.report = f.report.ofBaseline()

	old.record(rowLeaderCPU, "%", 4)
	old.report.note("an election")
	f.record(rowLeaderCPU, "%", 5)
	wantRows(t, f.report, "paceline baseline ratio", "CPU of the leader % 5 4 1.25", "baseline: an election")
}

// TestFleetWaitsUntilALossIsNoticed has a cluster that still reports all as well, with the lost node in it.
func TestFleetWaitsUntilALossIsNoticed(t *testing.T) {
	f := fakeFleet(t, func(w http.ResponseWriter, r *http.Request) {
		items := ""
		if r.URL.Query().Get("zone") == "b" {
			items = `{"id":"A"}`
		}
		_, _ = fmt.Fprintf(w, `{"healthy":2,"items":[%s],"shards":4,"settled":4,"nodes":[{"node":"n1","replicas":4}]}`, items)
	})

	must(t, f.shardsSettled(nil)(t.Context()))
	must(t, f.instancesLeft("a")(t.Context()))
	if f.shardsSettled(f.agents.nodes)(t.Context()) == nil {
		t.Error("replicas on a lost node count")
	}
	if f.instancesLeft("b")(t.Context()) == nil {
		t.Error("instances in a lost zone count")
	}
}

func TestFleetLeavesNoProcess(t *testing.T) {
	must(t, harness.AdoptOrphans())
	mark := "PACELINE_TEST_MARK=" + t.TempDir()
	a := &agents{dir: t.TempDir(), http: &http.Client{}}
	for _, zone := range []string{"test-a", "test-b"} {
		a.nodes = append(a.nodes, sleeper(t, zone, fmt.Sprintf("env '%s' PACELINE_ZONE=%s sleep 60 & exec sleep 60", mark, zone)))
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must(t, poll(ctx, time.Millisecond, func() bool { return len(marked(mark)) == 2 }))

	crashAll(a.nodes[:1])
	killed, err := killInstancesOf("test-a")
	if left := marked(mark); err != nil || killed != 1 || len(left) != 1 {
		t.Errorf("the loss of a zone killed %d instances and left %v, %v; want one each", killed, left, err)
	}

	must(t, a.stop())
	if left := marked(mark); len(left) > 0 {
		t.Errorf("instances %v outlive the benchmark", left)
	}
}

//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/async"
)

// repeatUntilEnd calls do in the background, with a pause after each call, until the test ends.
func repeatUntilEnd(t *testing.T, pause time.Duration, do func(context.Context)) {
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)

	wg.Go(func() {
		for async.Sleep(t.Context(), pause) {
			do(t.Context())
		}
	})
}

// Routine operations under load raise no alarm. Errors at one node's proxy are named at every node, and
// are gone after the fix.
func TestStatusFollowsTraffic(t *testing.T) {
	full(t)
	f := running(t, 3)
	entry := f.nodes[0]

	run := func(command string) {
		t.Helper()
		out, code := paceline(t.Context(), append(strings.Fields(command), "--endpoint", entry.api())...)
		if code != 0 {
			t.Fatalf("%s: %s", command, out)
		}
	}
	findings := func(ctx context.Context, n *node) ([]client.StatusProblem, error) {
		st, err := n.cli().Status(ctx)
		if err != nil {
			return nil, err
		}
		return findingsOfFaults(st), nil
	}
	everyNodeReports := func(codes ...string) {
		t.Helper()
		for _, n := range f.nodes {
			eventually(t, 3*time.Minute, fmt.Sprint(n.name, " reporting ", codes), func() error {
				found, err := findings(t.Context(), n)
				if err == nil && !slices.EqualFunc(found, codes, func(p client.StatusProblem, code string) bool { return p.Code == code }) {
					err = fmt.Errorf("it reports %+v", found)
				}
				return err
			})
		}
	}

	run("deploy web --command @sample --cpu 0.1 --check-http /healthz --route --min 2 --max 6")
	run("keyspace create carts --shards 16 --replicas 2")
	everyNodeReports()

	var isPaused atomic.Bool
	repeatUntilEnd(t, 200*time.Millisecond, func(ctx context.Context) {
		if isPaused.Load() {
			return
		}

		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+entry.traffic()+"/whoami", nil)
		if err != nil {
			t.Error(err)
			return
		}

		res, err := entry.http.Do(req)
		if err == nil {
			_, _ = readAll(res.Body, nil) // the proxy counts failures
		}
	})

	// An overloaded machine may delay nodes and launches, which status rightly reports. It causes none of these.
	alarms := []string{"requests_failing", "requests_waiting", "requests_hanging", "crash_loop", "no_capacity", "replicas_missing", "writes_refused"}
	var isRoutine atomic.Bool
	isRoutine.Store(true)
	repeatUntilEnd(t, 500*time.Millisecond, func(ctx context.Context) {
		found, _ := findings(ctx, f.nodes[1]) // without a response there is no alarm
		for _, p := range found {
			if isRoutine.Load() {
				t.Logf("during routine operations: %+v", p)
			}
			if isRoutine.Load() && slices.Contains(alarms, p.Code) {
				t.Errorf("false alarm: %s", p.Message)
			}
		}
	})

	run("group scale web 5 --wait")
	run("deploy web --env SAMPLE_GREETING=hello")
	run("node drain " + f.nodes[2].name + " --wait")
	run("node undrain " + f.nodes[2].name)
	run("group scale web 2 --wait")
	everyNodeReports()
	isRoutine.Store(false)

	// Only a version that is not judged stays: it gets no requests during its rollout, and is not watched.
	isPaused.Store(true)
	run("deploy web --env SAMPLE_FAULT=flaky --watch 0")
	isPaused.Store(false)
	everyNodeReports("requests_failing")

	run("deploy web --env SAMPLE_FAULT=")
	everyNodeReports()
}

// findingsOfFaults returns the problems and warnings, except an uneven spread: a busy node that misses one placement causes that.
func findingsOfFaults(st *client.Status) []client.StatusProblem {
	return slices.DeleteFunc(slices.Concat(st.Problems, st.Warnings), func(p client.StatusProblem) bool { return p.Code == "instances_concentrated" })
}

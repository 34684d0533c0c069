//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// visits is what clients have seen of group web during a command.
type visits struct {
	sync.Mutex
	requests int
	answered map[string]bool // by instance
	fewest   int             // healthy instances
}

// underLoad runs a command while clients with sessions, and new ones, use every node's
// proxy. No request may fail, and a session may leave only an instance that goes.
func (f *fleet) underLoad(args ...string) (v *visits, out string, code int) {
	v = &visits{answered: map[string]bool{}}
	ctx, stop := context.WithCancel(f.t.Context())
	c := f.any()
	var wg sync.WaitGroup
	wg.Go(func() { v.fewest = f.watchHealthy("web", ctx.Done()) })
	for k := range 2 * len(f.nodes) {
		wg.Go(func() {
			for b, turn := (&browser{}), k; async.Sleep(ctx, pollPause); turn++ {
				if k == 0 {
					b = &browser{}
				}
				was := b.at
				is, err := b.ask(f.nodes[turn%len(f.nodes)])
				if err != nil {
					f.t.Errorf("a request has failed: %v", err)
					return
				}
				if was != "" && was != is {
					if i, err := c.GetInstance(ctx, was, client.WithConsistency(client.Strong)); err == nil && i.State.Active() {
						f.t.Errorf("a session has left %s, which is %s", was, i.State)
					}
				}
				v.Lock()
				v.requests, v.answered[is] = v.requests+1, true
				v.Unlock()
			}
		})
	}
	out, code = paceline(f.t.Context(), append(args, "-e", f.nodes[0].api())...)
	stop()
	wg.Wait()
	return v, out, code
}

// deployed starts three nodes and a routed group at its maximum size.
func deployed(t *testing.T, size int, bake time.Duration) *fleet {
	f := running(t, 3)
	web := steady()
	web.Name, web.Resources = "web", fsm.Resources{}
	web.HealthCheck.Interval = fsm.Duration(time.Second)
	_, err := f.any().PutTemplate(t.Context(), web)
	must(t, err)
	f.cli("deploy", "web", "--min", fmt.Sprint(size), "--sessions", "sticky", "--bake", bake.String())
	for _, n := range f.nodes {
		n.routes()
	}
	return f
}

// TestRolloutUnderLoad replaces all instances, and prints how long that takes beside how long it must.
func TestRolloutUnderLoad(t *testing.T) {
	t.Parallel()
	smoke(t)
	bake := time.Duration(rounds(200, 2000)) * time.Millisecond
	for _, size := range []int{1, 50}[:rounds(1, 2)] {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			f := deployed(t, size, bake)
			var ratios []float64
			requests := 0
			for run := range repeats(1, 10) {
				v, out, code := f.underLoad("deploy", "web", "--label", fmt.Sprint("run=", run))
				if requests += v.requests; code != 0 || v.fewest < size {
					t.Fatalf("exit code %d, and at times %d healthy:\n%s", code, v.fewest, out)
				}
				ratios = append(ratios, f.rolloutRatio(bake))
			}
			slices.Sort(ratios)
			if !t.Failed() {
				t.Logf("%d instances, %d runs: 0 of %d requests failed; time over the least possible: median %.2f, worst %.2f",
					size, len(ratios), requests, ratios[len(ratios)/2], slices.Max(ratios))
			}
		})
	}
}

// rolloutRatio checks that only the new release runs, and divides the time of its rollout by
// batches × (start to healthy + bake) + the shortest drain.
func (f *fleet) rolloutRatio(bake time.Duration) float64 {
	st, err := f.any().GroupStatus(f.t.Context(), "web", client.WithConsistency(client.Strong))
	must(f.t, err)
	var starts []time.Duration
	for _, i := range st.Instances {
		switch {
		case i.State.Terminal():
		case i.Release() != st.Rollout.To:
			f.t.Errorf("instance %s of %s is %s after the success", i.ID, i.Release(), i.State)
		default:
			starts = append(starts, i.HealthSince.Sub(i.LaunchedAt))
		}
	}
	slices.Sort(starts)
	surge := st.Update.Surge(st.Desired)
	least := time.Duration((st.Desired+surge-1)/surge)*(starts[len(starts)/2]+bake) + time.Second
	return st.Rollout.EndedAt.Sub(st.Rollout.StartedAt).Seconds() / least.Seconds()
}

// TestRolloutIsJudged: bad versions are taken back, and a bad node does not condemn a good one.
func TestRolloutIsJudged(t *testing.T) {
	t.Parallel()
	inCI(t)
	const size = 3
	f, runs := deployed(t, size, 200*time.Millisecond), repeats(1, 10)
	old := f.ids("web")
	for kind, flags := range map[string][]string{"exits": {"--arg", "wrong"}, "is never healthy": {"--check-port", "1", "--check-grace", "500ms"}} {
		for range runs {
			v, out, code := f.underLoad(append([]string{"deploy", "web"}, flags...)...)
			if code != 1 || v.fewest < size || !strings.Contains(out, "rolled back to v1, which kept serving throughout") {
				t.Fatalf("a version that %s: exit code %d, and at times %d healthy:\n%s", kind, code, v.fewest, out)
			}
			for id := range v.answered {
				if !slices.Contains(old, id) {
					t.Fatalf("a request has met instance %s of a version that %s", id, kind)
				}
			}
		}
		t.Logf("a version that %s: %d of %[2]d taken back, never fewer than %d healthy, 0 requests met it", kind, runs, size)
	}
	broken := f.add("n4", "d")
	broken.start()
	f.whole()
	dir := filepath.Join(broken.dir, "instances")
	must(t, os.RemoveAll(dir))
	must(t, os.WriteFile(dir, nil, 0o600))
	for run := range runs {
		if out := f.cli("deploy", "web", "--label", fmt.Sprint("run=", run)); !strings.Contains(out, "launch failed on n4") {
			t.Fatalf("the broken node was not tried:\n%s", out)
		}
	}
	t.Logf("a good version beside an empty node that can start nothing: %d of %[1]d rolled out", runs)
}

// TestDeploymentsGuide runs the commands of docs/rollouts.md as they are printed. Each must end
// with the exit code that its comment names, or with 0.
func TestDeploymentsGuide(t *testing.T) {
	t.Parallel()
	full(t)
	out := runGuide(t, "../docs/rollouts.md", "")
	for _, part := range []string{"3 of 3 healthy", "3 of 3 replaced", "is already running", "no such key db_url", "rolled back to v2", "web v2 → v1", "is paused"} {
		if !strings.Contains(out, part) {
			t.Errorf("%q is missing in\n%s", part, out)
		}
	}
}

// TestMigrationsGuide does the same with docs/migrations.md.
func TestMigrationsGuide(t *testing.T) {
	t.Parallel()
	full(t)
	out := runGuide(t, "../docs/migrations.md", "")
	for _, part := range []string{"migrate up: schema 1", "run 2 (migrate up) failed", "SCHEMA: is not set", "migrate status: schema 1", "timed out after 300ms"} {
		if !strings.Contains(out, part) {
			t.Errorf("%q is missing in\n%s", part, out)
		}
	}
}

// A drain waits for a migration, and the end of `paceline dev` does not make a success of it.
func TestInterruptedMigration(t *testing.T) {
	full(t)
	t.Parallel()
	out := alone(t, within+`
mkdir shop; printf '#!/bin/sh\ntrap "exit 0" TERM; echo begun; sleep 600 & wait\n' > shop/migrate; chmod +x shop/migrate
up() { paceline dev --nodes 1 --data-dir data >/dev/null & until_ok paceline health --ready; until_ok paceline node get n1; }
begun() { paceline runs logs shop 1 | grep begun; }
ended() { paceline runs list shop -o json | grep endedAt; }
up; until_ok paceline deploy shop shop --command migrate --run-first migrate --detach; until_ok begun
paceline node drain n1 --wait=2s || true
kill $!; wait
up; until_ok ended; paceline runs list shop`)
	for _, part := range []string{"run 1 (migrate) of group shop is still active on node n1", " unknown "} {
		if !strings.Contains(out, part) {
			t.Errorf("%q is missing in\n%s", part, out)
		}
	}
}

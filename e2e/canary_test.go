//go:build linux

package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// versions returns the template version of each instance of group web.
func (f *fleet) versions() (map[string]int, *fsm.Rollout) {
	st, err := f.any().GroupStatus(f.t.Context(), "web", client.WithConsistency(client.Strong))
	must(f.t, err)
	of := map[string]int{}
	for _, i := range st.Instances {
		of[i.ID] = i.Version
	}
	return of, st.Rollout
}

// amongVisitors runs a command while new clients come to every node at a rate. It returns how many
// requests each instance has answered, and under "" those that have failed.
func (f *fleet) amongVisitors(rate int, args ...string) (answers map[string]int, out string, code int) {
	answers = map[string]int{}
	ctx, stop := context.WithCancel(f.t.Context())
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, n := range f.nodes {
		wg.Go(func() {
			for async.Sleep(ctx, time.Duration(len(f.nodes))*time.Second/time.Duration(rate)) {
				id, _ := new(browser).ask(n)
				mu.Lock()
				answers[id]++
				mu.Unlock()
			}
		})
	}
	out, code = paceline(f.t.Context(), append(args, "-e", f.nodes[0].api())...)
	stop()
	wg.Wait()
	return answers, out, code
}

// TestCanaryIsJudged: versions that pass their checks and serve badly meet few requests, and an equal one is rolled out.
func TestCanaryIsJudged(t *testing.T) {
	t.Parallel()
	inCI(t)
	share, runs := rounds(25, 5), repeats(1, 5)
	for _, fault := range []string{"flaky", "slow", "none"}[:rounds(1, 3)] {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			f := deployed(t, 3, 200*time.Millisecond)
			rate := rounds(600, 50)
			if fault == "none" { // it takes 200 requests to pass
				rate *= 4
			}
			for run := range runs {
				answers, out, code := f.amongVisitors(rate, "deploy", "web", "--sessions", "stateless", "--canary", fmt.Sprint(share, "%"),
					"--canary-time", "30s", "--env", "SAMPLE_FAULT="+fault, "--label", fmt.Sprint("run=", run))
				if fault == "none" && code == 0 && answers[""] == 0 {
					t.Log("an equal version: rolled out, 0 requests failed")
					continue
				}
				version, r := f.versions()
				var met, all float64
				for id, n := range answers {
					if all += float64(n); version[id] != 1 {
						met += float64(n)
					}
				}
				if fault == "none" || code != 1 || !strings.Contains(out, "worse than v1") || 100*met/all > float64(share+1) {
					t.Fatalf("exit code %d, and %v of %v requests met it:\n%s", code, met, all, out)
				}
				t.Logf("%s at %d %% of %d requests a second: found after %s; %.1f %% of the requests met it",
					fault, share, rate, r.JudgedFrom.Sub(r.ShareSince).Round(time.Second), 100*met/all)
			}
		})
	}
}

// TestCanaryShares counts who answers at each share. Sessions stay where they are through all steps and the switch.
func TestCanaryShares(t *testing.T) {
	t.Parallel()
	full(t)
	requests := rounds(900, 10_000)
	for _, sessions := range []string{"sticky", "stateless"}[:rounds(1, 2)] {
		f := deployed(t, 3, 200*time.Millisecond)
		// On a busy machine, a watch would suspect the latency after the switch, and send sessions to an old instance.
		f.cli("deploy", "web", "--label", "a=b", "--sessions", sessions, "--canary", "5%,25%", "--canary-time", "1h", "--blue-green",
			"--watch", "0", "--detach")
		var users []*browser
		for _, share := range []int{5, 25, 100} {
			version := f.awaitShare(share)
			for k := 0; k < len(users) && sessions == "sticky"; k += 7 {
				was := version[users[k].at]
				if is, err := users[k].ask(f.nodes[k%3]); err != nil || version[is] != was && (share < 100 || was == 2) {
					t.Fatalf("at %d %% a session has gone from v%d to v%d (%v)", share, was, version[is], err)
				}
			}
			met := 0.0
			for _, user := range f.newUsers(requests) {
				if users = append(users, user); version[user.at] == 2 {
					met += 100 / float64(requests)
				}
			}
			if t.Logf("%s, %d %% asked for: %.2f %% of %d requests", sessions, share, met, requests); math.Abs(met-float64(share)) > 1 {
				t.Fail()
			}
			f.cli("group", "promote", "web", "--detach")
		}
	}
}

// newUsers makes n first requests at all nodes, several at once, so that their sessions share entries of the log.
func (f *fleet) newUsers(n int) []*browser {
	const atOnce = 30
	users, errs := make([]*browser, n), make([]error, n)
	var wg sync.WaitGroup
	for first := range atOnce {
		wg.Go(func() {
			for k := first; k < n; k += atOnce {
				users[k] = &browser{}
				if _, errs[k] = users[k].ask(f.nodes[k%len(f.nodes)]); errs[k] != nil {
					return
				}
			}
		})
	}
	wg.Wait()
	must(f.t, errors.Join(errs...))
	return users
}

// awaitShare waits until every node knows that the new version has a share.
func (f *fleet) awaitShare(share int) map[string]int {
	for _, n := range f.nodes {
		eventually(f.t, settleDeadline, fmt.Sprint("a share of ", share), func() error {
			r, err := n.cli().GetRollout(f.t.Context(), "web", 2)
			if err == nil && r.Share != share {
				err = fmt.Errorf("%+v", r)
			}
			return err
		})
	}
	version, _ := f.versions()
	return version
}

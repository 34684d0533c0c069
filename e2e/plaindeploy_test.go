//go:build linux

package e2e_test

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

var (
	deployRuns     = flag.Int("deploy-runs", trials(10), "how many groups TestPlainDeployFigures and TestPartialHarm deploy for each case")
	deployParallel = flag.Int("deploy-parallel", 15, "how many of them run side by side")
)

const (
	deployRate     = 30               // requests per second and group
	deployLeadIn   = 10 * time.Second // the old version serves so long before the first run's deploy
	deployStagger  = 370 * time.Millisecond
	deployDeadline = 12 * time.Minute
	outageLength   = 40 * time.Second
	outageStagger  = 9 * time.Second // the first runs' outages begin during the rollout, the others' during the watch
)

// deployCase is a new version of testdata/faulty. The old one responds after 100 ms, which is well above the
// delays of a busy machine.
type deployCase struct {
	name string
	env  []string
	// isGood says that the version must stay.
	isGood    bool
	hasOutage bool
	// position confines the failures to the node that the rollout reaches first (1), second or third, unless it is 0.
	position int
	// isGRPC sends calls of gRPC.
	isGRPC bool
	// needsCgroups says that the memory limit must be enforced.
	needsCgroups bool
	// maxFailed limits the median of failed requests, unless it is 0.
	maxFailed int
}

var deployCases = []deployCase{
	{name: "broken", env: []string{"FAIL_SHARE=1"}, maxFailed: 30},
	{name: "flaky", env: []string{"FAIL_SHARE=0.2", "FAIL_AFTER=30s"}},
	{name: "slow", env: []string{"LATENCY=1s"}},
	{name: "leaky", env: []string{"HOARD_AFTER=1m"}, needsCgroups: true},
	{name: "good", isGood: true},
	{name: "outage", isGood: true, hasOutage: true},
}

var partialHarmCases = []deployCase{
	{name: "node-first", env: []string{"FAIL_SHARE=1"}, position: 1, maxFailed: 30},
	{name: "node-middle", env: []string{"FAIL_SHARE=1"}, position: 2, maxFailed: 150},
	{name: "node-last", env: []string{"FAIL_SHARE=1"}, position: 3, maxFailed: 150},
	{name: "grpc", env: []string{"FAIL_SHARE=1"}, isGRPC: true},
	{name: "rare", env: []string{"FAIL_SHARE=0.03"}},
}

// deployResult is what one deploy has cost.
type deployResult struct {
	isRolledBack bool
	// isByWatch says that the rollback began after the rollout had succeeded.
	isByWatch bool
	// verdict is the time from the start of the rollout to the start of the rollback.
	verdict time.Duration
	failed  int
}

// TestPlainDeployFigures deploys bad and good versions with default settings, each to a group of its own under load.
// It needs an otherwise idle machine: all instances together have half the CPU weight of one other process.
func TestPlainDeployFigures(t *testing.T) { runDeployCases(t, deployCases) }

// TestPartialHarm deploys versions whose harm the group's HTTP error rate does not prove. All must be rolled back by
// the end of their watch.
func TestPartialHarm(t *testing.T) { runDeployCases(t, partialHarmCases) }

func runDeployCases(t *testing.T, list []deployCase) {
	full(t)
	if *deployRuns < 1 || *deployParallel < 1 {
		t.Fatal("-deploy-runs and -deploy-parallel must be at least 1")
	}

	b := &deployBench{program: filepath.Join(t.TempDir(), "faulty"), slots: make(chan struct{}, *deployParallel)}
	must(t, harness.Build(b.program, "e2e/testdata/faulty"))
	b.fleet = running(t, 3, "--allow-artifacts")

	// Subtests are started from goroutines, because t.Parallel would run only one per core.
	var cases sync.WaitGroup
	for _, c := range list {
		cases.Go(func() {
			t.Run(c.name, func(t *testing.T) { b.runCase(t, c) })
		})
	}
	cases.Wait()
}

// deployBench is what all runs share.
type deployBench struct {
	program string
	fleet   *fleet
	slots   chan struct{}
	uploads sync.Mutex
}

func (b *deployBench) runCase(t *testing.T, c deployCase) {
	if c.needsCgroups {
		needs(t)
	}

	results := make([]*deployResult, *deployRuns)
	var runs sync.WaitGroup
	for run := range results {
		runs.Go(func() {
			t.Run(fmt.Sprint(run), func(t *testing.T) {
				b.slots <- struct{}{}
				defer func() { <-b.slots }()

				d := &plainDeploy{t: t, fleet: b.fleet, deployCase: c, run: run, group: fmt.Sprint(c.name, "-", run)}
				d.create(b.program, &b.uploads)
				results[run] = d.measure()

				_, err := b.fleet.nodes[0].cli().DeleteGroup(t.Context(), d.group)
				must(t, err)
			})
		})
	}
	runs.Wait()
	c.report(t, results)
}

// report logs the figures of a case. A run that was skipped or could not finish has no result.
func (c deployCase) report(t *testing.T, results []*deployResult) {
	var failed []int
	var verdicts []time.Duration
	byWatch := 0
	for _, r := range results {
		if r == nil {
			continue
		}

		failed = append(failed, r.failed)
		if r.isRolledBack {
			verdicts = append(verdicts, r.verdict.Round(time.Second))
		}
		if r.isByWatch {
			byWatch++
		}
	}
	if len(failed) == 0 {
		return
	}

	slices.Sort(failed)
	slices.Sort(verdicts)
	median := failed[len(failed)/2]
	t.Logf("%s: %d of %d rolled back, %d by the watch, after %v; failed requests: median %d of %v",
		c.name, len(verdicts), len(failed), byWatch, verdicts, median, failed)
	if c.maxFailed > 0 && median > c.maxFailed {
		t.Errorf("a median of %d requests failed, at most %d may", median, c.maxFailed)
	}
}

// plainDeploy is one run of a case.
type plainDeploy struct {
	deployCase
	t     *testing.T
	fleet *fleet
	run   int
	group string

	isOutage atomic.Bool
	failed   atomic.Int64
}

func (d *plainDeploy) host() string { return d.group + ".test" }

// deploy runs the command for the group. Unlike [paceline], it may outlast a watch.
func (d *plainDeploy) deploy(args ...string) (out string, code int) {
	ctx, cancel := context.WithTimeout(d.t.Context(), deployDeadline)
	defer cancel()

	endpoint := d.fleet.nodes[d.run%len(d.fleet.nodes)].api()
	cmd := exec.CommandContext(ctx, os.Getenv(binEnv), append([]string{"deploy", d.group, "--endpoint", endpoint}, args...)...)
	cmd.Env = environment()
	printed, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		d.t.Fatal(err)
	}
	return string(printed), cmd.ProcessState.ExitCode()
}

// create deploys the old version, and waits until it serves. Groups take turns at uploading the program.
func (d *plainDeploy) create(program string, turn *sync.Mutex) {
	args := []string{program, "--check-http", "/healthz", "--host", d.host(), "--min", "3", "--memory", "64",
		"--env", "VERSION=old", "--env", "LATENCY=100ms", "--detach"}
	if d.isGRPC {
		args = append(args, "--instance-protocol", "h2c")
	}

	upload := func() (string, int) {
		turn.Lock()
		defer turn.Unlock()
		return d.deploy(args...)
	}

	out, code := upload()
	if code == 0 {
		out, code = d.deploy()
	}
	if code != 0 {
		d.t.Fatalf("the first deploy has exit code %d:\n%s", code, out)
	}
	d.awaitVersion("old")
}

// measure deploys the new version under load, and checks which version stays.
func (d *plainDeploy) measure() *deployResult {
	ctx, stop := context.WithCancel(d.t.Context())
	var background sync.WaitGroup
	defer background.Wait()
	defer stop()

	background.Go(func() { d.sendLoad(ctx) })
	async.Sleep(ctx, deployLeadIn+time.Duration(d.run)*deployStagger)
	if d.hasOutage {
		background.Go(func() { d.causeOutage(ctx) })
	}

	args := []string{"--wait-watch", "--env", "VERSION=new"}
	for _, variable := range d.env {
		args = append(args, "--env", variable)
	}
	if d.position > 0 {
		args = append(args, "--env", "FAIL_IF="+d.servePositions())
	}
	out, code := d.deploy(args...)
	stop()
	background.Wait()

	result := d.result()
	d.t.Logf("exit code %d, %d requests failed:\n%s", code, result.failed, out)

	wantCode, wantVersion := 1, "old"
	if d.isGood {
		wantCode, wantVersion = 0, "new"
	}
	if code != wantCode || result.isRolledBack == d.isGood {
		d.t.Errorf("exit code %d, want %d; rolled back: %t", code, wantCode, result.isRolledBack)
		return result
	}
	if d.isGood && (result.failed > 0) != d.hasOutage {
		d.t.Errorf("%d requests failed; there was an outage: %t", result.failed, d.hasOutage)
	}

	d.awaitVersion(wantVersion)
	return result
}

// servePositions returns a URL at which each new instance asks whether its node has the case's position. The order of
// the nodes is not known in advance, because it depends on the other groups.
func (d *plainDeploy) servePositions() string {
	var mu sync.Mutex
	var reached []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()

		node := r.URL.Query().Get("node")
		if !slices.Contains(reached, node) {
			reached = append(reached, node)
		}
		fmt.Fprint(w, slices.Index(reached, node)+1 == d.position)
	}))
	d.t.Cleanup(server.Close)
	return server.URL + "/?node="
}

func (d *plainDeploy) result() *deployResult {
	r, err := d.fleet.nodes[0].cli().GetRollout(d.t.Context(), d.group, 2, client.WithConsistency(client.Strong))
	must(d.t, err)

	result := &deployResult{failed: int(d.failed.Load())}
	switch {
	case r.State == fsm.RolloutRolledBack:
		result.isRolledBack = true
		result.verdict = r.JudgedFrom.Sub(r.StartedAt)
	case r.Watch.State == fsm.WatchRolledBack:
		result.isRolledBack, result.isByWatch = true, true
		result.verdict = r.Watch.Since.Sub(r.StartedAt)
	}
	return result
}

// sendLoad sends requests to the nodes in turn until ctx ends. It is an open loop: no request waits for another,
// and those that a busy machine has delayed are made up for.
func (d *plainDeploy) sendLoad(ctx context.Context) {
	var requests sync.WaitGroup
	defer requests.Wait()

	start := time.Now()
	for k := 0; ctx.Err() == nil; k++ {
		requests.Go(func() {
			_, err := d.request(d.fleet.nodes[k%len(d.fleet.nodes)])
			if err != nil {
				d.failed.Add(1)
			}
		})

		next := start.Add(time.Duration(k+1) * time.Second / deployRate)
		async.Sleep(ctx, time.Until(next))
	}
}

func (d *plainDeploy) causeOutage(ctx context.Context) {
	async.Sleep(ctx, time.Duration(d.run)*outageStagger)
	d.isOutage.Store(true)

	async.Sleep(ctx, outageLength)
	d.isOutage.Store(false)
}

// request sends one request through a node's proxy, and returns the version that has responded.
func (d *plainDeploy) request(n *node) (version string, err error) {
	ctx, cancel := n.ctx(settleDeadline)
	defer cancel()

	url := "http://" + n.traffic() + "/"
	if d.isOutage.Load() {
		url += "?outage"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	req.Host = d.host()
	if d.isGRPC {
		req.Method = http.MethodPost
		req.Header.Set("Content-Type", "application/grpc")
		req.Header.Set("TE", "trailers")
	}

	resp, err := n.http.Do(req)
	if err != nil {
		return "", err
	}
	body, err := readAll(resp.Body, nil)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, strings.TrimSpace(string(body)))
	}
	if status := resp.Trailer.Get("Grpc-Status"); err == nil && d.isGRPC && status != "0" {
		err = fmt.Errorf("gRPC status %q", status)
	}
	return string(body), err
}

// awaitVersion waits until a version responds to enough requests at every node to have met all instances.
func (d *plainDeploy) awaitVersion(want string) {
	const perNode = 6

	eventually(d.t, settleDeadline, "responses of the "+want+" version", func() error {
		for _, n := range slices.Repeat(d.fleet.nodes, perNode) {
			version, err := d.request(n)
			if err != nil {
				return err
			}
			if version != want {
				return fmt.Errorf("the %s version has responded at %s", version, n.name)
			}
		}
		return nil
	})
}

//go:build linux

package docker_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
)

// pausingNodeArg makes this test binary a node that pauses a volume for an hour.
const pausingNodeArg = "paceline-test-pausing-node"

type pausingNode struct {
	Config  docker.Config
	Volumes []driver.Volume
}

func bePausingNode(arg string) int {
	var n pausingNode
	_ = json.Unmarshal([]byte(arg), &n)

	d, err := docker.New(n.Config)
	if err == nil {
		_, err = d.PauseVolumeUsers(context.Background(), "web", n.Volumes, time.Now().Add(time.Hour))
	}
	fmt.Println("paused:", err)
	<-time.After(2 * time.Minute)
	return 0
}

// pauseInAnotherProcess closes the node, and returns a process that has taken its place and paused some volumes.
func (n *node) pauseInAnotherProcess(t *testing.T, volumes []driver.Volume) *harness.Process {
	must(t, n.Close())
	arg, err := json.Marshal(pausingNode{Config: n.cfg, Volumes: volumes})
	must(t, err)

	log := filepath.Join(t.TempDir(), "log")
	p, err := harness.Start(exec.Command(os.Args[0], pausingNodeArg, string(arg)), log)
	must(t, err)
	t.Cleanup(func() { _ = p.Kill() })

	drivertest.Eventually(t, "the pause begins", func() bool { return strings.Contains(harness.Tail(log, 5), "paused: <nil>") })
	return p
}

func TestAPausedContainerAlwaysContinues(t *testing.T) {
	n := open(t)
	s := app("paused1", "")
	s.Mounts.Volumes = newVolume(t)
	n.run(t, s)

	owner, err := os.ReadFile(filepath.Join(n.cfg.Dir, ".owner"))
	must(t, err)
	container := "/containers/paceline-" + string(owner) + "-paused1"

	isPaused := func() bool {
		text, err := ask("GET", container+"/json", nil)
		must(t, err)
		return strings.Contains(text, `"Paused":true`)
	}
	// The engine's events may set an earlier state again for a moment.
	want := func(paused bool, when string) {
		t.Helper()
		drivertest.Eventually(t, when, func() bool { return isPaused() == paused })
	}
	pause := func() func() error {
		t.Helper()
		resume, err := n.PauseVolumeUsers(t.Context(), "web", s.Mounts.Volumes, time.Now().Add(time.Hour))
		must(t, err)
		want(true, "it is paused")
		return resume
	}

	must(t, pause()())
	want(false, "it continues when it is resumed")

	resume := pause()
	_, err = ask("POST", container+"/unpause", nil)
	must(t, err)
	want(false, "a user unpauses it")
	if err := resume(); err == nil || !strings.Contains(err.Error(), "not paused") {
		t.Errorf("a pause that did not hold: %v", err)
	}

	must(t, n.pauseInAnotherProcess(t, s.Mounts.Volumes).Kill())
	want(false, "it continues when its node is killed")

	pausing := n.pauseInAnotherProcess(t, s.Mounts.Volumes)
	for _, pid := range harness.Children(pausing.Pid()) {
		must(t, syscall.Kill(pid, syscall.SIGKILL))
	}
	must(t, pausing.Kill())
	want(true, "it stays paused without node and resumer")
	n.reopen(t)
	want(false, "it continues when the node is back")

	resume = pause()
	_, err = n.Stop(t.Context(), "paused1", driver.StopSpec{Term: 1, Signal: "TERM", Timeout: 5 * time.Second})
	must(t, err)
	if resume() == nil {
		t.Error("a pause held although its container was stopped")
	}
}

func TestAPauseThatTheEngineObeysLateIsEnded(t *testing.T) {
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()

	var unpauses atomic.Int32
	n := openAt(t, standIn(t, oldestAPI, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/containers/json":
			_, _ = fmt.Fprint(w, `[{"Id":"c1","State":"running","Labels":{"paceline.volumes":"v1"}}]`)
		case "/containers/c1/pause":
			giveUp()
			<-r.Context().Done()
		case "/containers/c1/json":
			_, _ = fmt.Fprint(w, `{"State":{"Running":true}}`)
		case "/containers/c1/unpause":
			status := http.StatusNoContent
			if unpauses.Add(1) < 3 { // it is not paused yet
				status = http.StatusConflict
			}
			w.WriteHeader(status)
		}
	}))

	if _, err := n.PauseVolumeUsers(ctx, "web", []driver.Volume{{ID: "v1"}}, time.Now().Add(time.Hour)); err == nil {
		t.Fatal("the pause succeeded")
	}
	drivertest.Eventually(t, "the engine unpauses it", func() bool { return unpauses.Load() >= 3 })
}

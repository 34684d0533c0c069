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
	"slices"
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

// pausable is a node with one container. Each is paused only once, because the engine's late events set earlier states again.
type pausable struct {
	*node
	volumes []driver.Volume
}

func (p pausable) pause(t *testing.T) (resume func() error) {
	t.Helper()
	resume, err := p.PauseVolumeUsers(t.Context(), "web", p.volumes, time.Now().Add(time.Hour))
	must(t, err)
	p.await(t, "paused")
	return resume
}

func (p pausable) await(t *testing.T, status string) {
	t.Helper()
	owner, err := os.ReadFile(filepath.Join(p.cfg.Dir, ".owner"))
	must(t, err)

	drivertest.Eventually(t, "the container is "+status, func() bool {
		text, _ := ask("GET", "/containers/paceline-"+string(owner)+"-db/json", nil)
		return strings.Contains(text, `"Status":"`+status+`"`)
	})
}

func TestAPausedContainerAlwaysContinues(t *testing.T) {
	for name, story := range map[string]func(*testing.T, pausable){
		"resumed": func(t *testing.T, p pausable) {
			must(t, p.pause(t)())
			p.await(t, "running")
		},
		"stopped": func(t *testing.T, p pausable) {
			resume := p.pause(t)
			_, err := p.Stop(t.Context(), "db", driver.StopSpec{Term: 1, Signal: "KILL", Timeout: time.Minute})
			must(t, err)
			p.await(t, "exited")
			if resume() == nil {
				t.Error("the pause held although its container was stopped")
			}
		},
		"node killed": func(t *testing.T, p pausable) {
			defer p.reopen(t)
			must(t, p.pauseInAnotherProcess(t, p.volumes).Kill())
			p.await(t, "running")
		},
		"node and resumer killed": func(t *testing.T, p pausable) {
			pausing := p.pauseInAnotherProcess(t, p.volumes)
			for _, pid := range harness.Children(pausing.Pid()) {
				must(t, syscall.Kill(pid, syscall.SIGKILL))
			}
			must(t, pausing.Kill())
			p.await(t, "paused")

			p.reopen(t)
			p.await(t, "running")
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := open(t)
			s := app("db", "")
			s.Mounts.Volumes = newVolume(t)
			n.run(t, s)
			story(t, pausable{n, s.Mounts.Volumes})
		})
	}
}

// openWithOneContainer returns a driver whose engine lists container c1 on volume v1. Other requests go to a handler.
func openWithOneContainer(t *testing.T, isPaused *atomic.Bool, h http.HandlerFunc) *node {
	return openAt(t, standIn(t, oldestAPI, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/containers/json":
			state := map[bool]string{false: "running", true: "paused"}[isPaused.Load()]
			_, _ = fmt.Fprintf(w, `[{"Id":"c1","State":%q,"Labels":{"paceline.volumes":"v1"}}]`, state)
		case "/containers/c1/json":
			_, _ = fmt.Fprintf(w, `{"State":{"Running":true,"Paused":%t}}`, isPaused.Load())
		default:
			h(w, r)
		}
	}))
}

// watchForResumer returns a test for a child of this process that it does not have now. It needs a test that is not parallel.
func watchForResumer() (hasResumer func() bool) {
	before := harness.Children(os.Getpid())
	return func() bool {
		return slices.ContainsFunc(harness.Children(os.Getpid()), func(pid int) bool { return !slices.Contains(before, pid) })
	}
}

func TestResumeReportsAContainerThatWasUnpaused(t *testing.T) {
	hasResumer := watchForResumer()
	var isPaused atomic.Bool
	n := openWithOneContainer(t, &isPaused, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/containers/c1/pause" {
			isPaused.Store(true)
			return
		}
		w.WriteHeader(http.StatusConflict)
	})

	resume, err := n.PauseVolumeUsers(t.Context(), "web", []driver.Volume{{ID: "v1"}}, time.Now().Add(time.Hour))
	must(t, err)
	isPaused.Store(false)
	if err := resume(); err == nil || !strings.Contains(err.Error(), "not paused") {
		t.Errorf("got %v", err)
	}
	if hasResumer() {
		t.Error("the resumer would end the next pause")
	}
}

func TestAPauseThatTheEngineObeysLateIsEnded(t *testing.T) {
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()

	hasResumer := watchForResumer()
	var unpauses atomic.Int32
	n := openWithOneContainer(t, new(atomic.Bool), func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/containers/c1/pause":
			giveUp()
			<-r.Context().Done()
		case unpauses.Add(1) < 3: // it is not paused yet
			w.WriteHeader(http.StatusConflict)
		default:
			w.WriteHeader(http.StatusNoContent)
		}
	})

	if _, err := n.PauseVolumeUsers(ctx, "web", []driver.Volume{{ID: "v1"}}, time.Now().Add(time.Hour)); err == nil {
		t.Fatal("the pause succeeded")
	}
	drivertest.Eventually(t, "the resumer unpauses it, and exits", func() bool { return unpauses.Load() >= 3 && !hasResumer() })
}

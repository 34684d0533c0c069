//go:build linux

package agent_test

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

// real is a node with the process driver, in real time.
type real struct {
	*cluster
	name   string
	driver *process.Driver
	agent  *agent.Agent
	cfg    process.Config
	epoch  uint64
	cancel context.CancelFunc
	done   chan error
	ended  bool
}

func startReal(t testing.TB, c *cluster, name string) *real {
	t.Helper()
	n := &real{cluster: c, name: name, epoch: epoch, cfg: process.Config{
		Dir: filepath.Join(t.TempDir(), "instances"), SelfArgs: []string{instanceArg},
		PortMin: 26000, PortMax: 29999, Cgroup: "off", Allow: []string{"/bin/true", "/bin/false", "/usr/bin/true", "/usr/bin/false"},
	}}
	n.start(t)
	t.Cleanup(func() { n.end(t) })
	return n
}

func (n *real) start(t testing.TB) {
	t.Helper()
	d, err := process.New(n.cfg)
	must(t, err)
	n.driver = d
	n.epoch++
	n.Must(fsm.RegisterNode{Node: fsm.Node{Name: n.name, Incarnation: n.epoch, Drivers: []string{"process"}}})
	a := agent.New(agent.Config{Node: n.name, Incarnation: n.epoch, Cluster: n.cluster, Drivers: []driver.Driver{d}})
	n.agent = a
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel, n.done = cancel, make(chan error, 1)
	go func() { n.done <- a.Run(ctx) }()
}

func (n *real) stop(t testing.TB) {
	t.Helper()
	n.cancel()
	<-n.done
	if err := n.driver.Close(); err != nil {
		t.Error(err)
	}
}

func (n *real) end(t testing.TB) {
	if n.ended {
		return
	}
	n.ended = true
	n.cancel()
	<-n.done
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 30*time.Second)
	defer cancel()
	list, _ := n.driver.List(ctx)
	var wg sync.WaitGroup
	for _, s := range list {
		wg.Go(func() { _, _ = n.driver.Stop(ctx, s.ID, driver.StopSpec{Term: 1 << 62, Signal: "KILL"}) })
	}
	wg.Wait()
	if err := n.driver.Close(); err != nil {
		t.Error(err)
	}
}

// withTemplate makes a cluster whose group "web" has a template.
func withTemplate(t testing.TB, change func(*fsm.Template)) *cluster {
	t.Helper()
	tpl := fsm.Template{
		Name: "app", Driver: "process", Command: fsm.SampleCommand,
		HealthCheck: &fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/healthz", Grace: fsm.Duration(20 * time.Second)},
	}
	change(&tpl)
	c := newCluster()
	c.Must(fsm.InitCluster{ID: "c1"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	c.Must(fsm.PutTemplate{Template: tpl})
	c.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "app", MaxSize: 500}})
	return c
}

// becomes waits for an instance's state and health.
func (c *cluster) becomes(t testing.TB, id string, state fsm.InstanceState, health fsm.Health) *fsm.Instance {
	t.Helper()
	drivertest.Eventually(t, fmt.Sprintf("%s becomes %s and %s", id, state, health), func() bool {
		row := c.row(t, id)
		return row.State == state && row.Health == health
	})
	return c.row(t, id)
}

func TestRealProcesses(t *testing.T) {
	c := withTemplate(t, func(*fsm.Template) {})
	n := startReal(t, c, node)
	c.Must(fsm.LaunchInstances{Group: "web", Term: 1, Launches: []fsm.Launch{{ID: "i1", Node: node}, {ID: "i2", Node: node}}})
	first := c.becomes(t, "i1", fsm.Running, fsm.Healthy)
	c.becomes(t, "i2", fsm.Running, fsm.Healthy)

	n.stop(t)
	n.start(t)
	if err := syscall.Kill(first.PID, 0); err != nil {
		t.Errorf("the instance did not outlive the agent: %v", err)
	}
	c.Must(fsm.StopInstances{Instances: []string{"i1"}})
	row := c.becomes(t, "i1", fsm.Stopped, fsm.Unknown)
	if row.PID != first.PID || !strings.HasPrefix(row.Reason, "exit status 0 after ") {
		t.Errorf("got %+v", row)
	}
	second := c.row(t, "i2")
	must(t, syscall.Kill(second.PID, syscall.SIGKILL))
	wantInReason(t, c.becomes(t, "i2", fsm.Failed, fsm.Unknown), "signal KILL")
}

// TestOnlyTheInstanceHasItsToken: it is in no file of the node and in no
// command line, where others may look.
func TestOnlyTheInstanceHasItsToken(t *testing.T) {
	c := withTemplate(t, func(*fsm.Template) {})
	n := startReal(t, c, node)
	c.Must(fsm.LaunchInstances{Group: "web", Term: 1, Launches: []fsm.Launch{{ID: "i1", Node: node}}})
	proc := fmt.Sprintf("/proc/%d/", c.becomes(t, "i1", fsm.Running, fsm.Healthy).PID)
	environ, err := os.ReadFile(proc + "environ")
	must(t, err)
	_, rest, _ := strings.Cut(string(environ), "PACELINE_TOKEN=")
	token, _, _ := strings.Cut(rest, "\x00")
	if i, _ := c.State().InstanceByToken(token); i == nil {
		t.Fatalf("the instance has the token %q", token)
	}
	files := []string{proc + "cmdline"}
	err = filepath.WalkDir(n.cfg.Dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			files = append(files, path)
		}
		return err
	})
	if err != nil || len(files) < 3 {
		t.Fatalf("looked at %q: %v", files, err)
	}
	for _, path := range files {
		if raw, err := os.ReadFile(path); err != nil || strings.Contains(string(raw), token) {
			t.Errorf("%s has the token: %v", path, err)
		}
	}
}

func TestACrashAtTheStartIsReported(t *testing.T) {
	c := withTemplate(t, func(tpl *fsm.Template) { tpl.Args = []string{"crash"} })
	startReal(t, c, node)
	c.Must(fsm.LaunchInstances{Group: "web", Term: 1, Launches: []fsm.Launch{{ID: "i1", Node: node}}})
	row := c.becomes(t, "i1", fsm.Failed, fsm.Unknown)
	if !strings.HasPrefix(row.Reason, "exit status 4 after ") || strings.Contains(row.Reason, "no configuration") {
		t.Errorf("got the reason %q", row.Reason)
	}
}

// refusingPort returns a port that refuses connections until the test ends. It is the local port of an
// open connection, because another test could listen on a port that is merely closed.
func refusingPort(t *testing.T) int {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = l.Close() })

	conn, err := net.DialTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}, l.Addr().(*net.TCPAddr))
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn.LocalAddr().(*net.TCPAddr).Port
}

func TestHealthChecksAsTheyAre(t *testing.T) {
	port := refusingPort(t)

	// A check that must fail has a short grace period, within which a busy machine may not have started the instance.
	server := httptest.NewServer(instanceHandler())
	t.Cleanup(server.Close)
	listening := server.Listener.Addr().(*net.TCPAddr).Port

	for _, k := range []struct {
		name   string
		check  fsm.HealthCheck
		reason string
	}{
		{"http", fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/healthz"}, ""},
		{"http with a redirect, which is accepted and not followed", fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/moved", Statuses: []string{"200-399"}}, ""},
		{"http with an endless body", fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/endless", Rise: 3}, ""},
		{"tcp", fsm.HealthCheck{Type: fsm.CheckTCP}, ""},
		{"exec", fsm.HealthCheck{Type: fsm.CheckExec, Command: []string{"/bin/true"}}, ""},
		{"rise", fsm.HealthCheck{Type: fsm.CheckTCP, Rise: 3}, ""},
		{"http with an error", fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/broken", Port: listening}, "returned 418 I'm a teapot"},
		{"http that is slow", fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/slow", Port: listening, Timeout: fsm.Duration(50 * time.Millisecond)}, "timed out"},
		{"http on another port", fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/healthz", Port: port}, "connection refused"},
		{"tcp on another port", fsm.HealthCheck{Type: fsm.CheckTCP, Port: port}, "connection refused"},
		{"exec that fails", fsm.HealthCheck{Type: fsm.CheckExec, Command: []string{"/bin/false"}}, "failed: exit status 1"},
		{"exec that is not allowed", fsm.HealthCheck{Type: fsm.CheckExec, Command: []string{"/bin/sh", "-c", "true"}}, "not on this node's list"},
	} {
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			k.check.Interval, k.check.Grace = fsm.Duration(100*time.Millisecond), fsm.Duration(20*time.Second)
			if k.reason != "" {
				k.check.Grace = fsm.Duration(2 * time.Second)
			}
			c := withTemplate(t, func(tpl *fsm.Template) { tpl.HealthCheck = &k.check })
			startReal(t, c, node)
			c.Must(fsm.LaunchInstances{Group: "web", Term: 1, Launches: []fsm.Launch{{ID: "i1", Node: node}}})
			if k.reason == "" {
				c.becomes(t, "i1", fsm.Running, fsm.Healthy)
				return
			}
			wantInReason(t, c.becomes(t, "i1", fsm.Failed, fsm.Unknown), k.reason)
		})
	}
}

// BenchmarkHundredInstances is the time from the placement of 100 processes
// on three nodes of this machine until all are healthy.
func BenchmarkHundredInstances(b *testing.B) {
	for range b.N {
		b.StopTimer()
		c := withTemplate(b, func(*fsm.Template) {})
		nodes := []string{"n1", "n2", "n3"}
		var all []*real
		for _, name := range nodes {
			all = append(all, startReal(b, c, name))
		}
		launch := fsm.LaunchInstances{Group: "web", Term: 1}
		for k, id := range many(100) {
			launch.Launches = append(launch.Launches, fsm.Launch{ID: id, Node: nodes[k%len(nodes)]})
		}
		b.StartTimer()
		c.Must(launch)
		for _, id := range many(100) {
			c.becomes(b, id, fsm.Running, fsm.Healthy)
		}
		b.StopTimer()
		for _, n := range all {
			n.end(b)
		}
	}
}

// TestQuestionsDoNotHoldUpChecks: instances of other nodes that hang take none
// of the slots that this node's own need.
func TestQuestionsDoNotHoldUpChecks(t *testing.T) {
	const many = 64 // as many as are asked at once
	arrived := make(chan struct{}, many)
	addr := httpServer(t, false, func(_ http.ResponseWriter, r *http.Request) {
		arrived <- struct{}{}
		<-r.Context().Done()
	})
	c := withTemplate(t, func(tpl *fsm.Template) { tpl.HealthCheck.Interval = fsm.Duration(100 * time.Millisecond) })
	n := startReal(t, c, node)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for range many {
		wg.Go(func() {
			_ = n.agent.Ask(ctx, addr, fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/", Timeout: fsm.Duration(time.Minute)})
		})
	}
	for range many {
		<-arrived
	}
	c.Must(fsm.LaunchInstances{Group: "web", Term: 1, Launches: []fsm.Launch{{ID: "i1", Node: node}}})
	c.becomes(t, "i1", fsm.Running, fsm.Healthy)
}

// TestAGRPCCheckOfAnInstance goes all the way: template, agent, state.
func TestAGRPCCheckOfAnInstance(t *testing.T) {
	var healthy atomic.Bool
	addr := httpServer(t, true, func(w http.ResponseWriter, r *http.Request) {
		request, _ := io.ReadAll(r.Body)
		if healthy.Load() && r.URL.Path == "/grpc.health.v1.Health/Check" && string(request) == "\x00\x00\x00\x00\x06\x0a\x04shop" {
			says(good, "0")(w, r)
			return
		}
		says("\x00\x00\x00\x00\x02\x08\x02", "0")(w, r)
	})
	port := int(netip.MustParseAddrPort(addr).Port())
	c := withTemplate(t, func(tpl *fsm.Template) {
		tpl.HealthCheck = &fsm.HealthCheck{
			Type: fsm.CheckGRPC, Service: "shop", Port: port, Interval: fsm.Duration(100 * time.Millisecond), Fall: 2,
		}
	})
	healthy.Store(true)
	startReal(t, c, node)
	c.Must(fsm.LaunchInstances{Group: "web", Term: 1, Launches: []fsm.Launch{{ID: "i1", Node: node}}})
	c.becomes(t, "i1", fsm.Running, fsm.Healthy)
	healthy.Store(false)
	wantReason(t, c.becomes(t, "i1", fsm.Running, fsm.Unhealthy), "2 consecutive health checks failed: returned NOT_SERVING")
}

//go:build linux

package agent_test

import (
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
)

var frequentCheck = fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/healthz", Interval: fsm.Duration(100 * time.Millisecond), Grace: fsm.Duration(20 * time.Second)}

// withoutListener makes a cluster whose instances do not listen on their port. They stop only at a signal from the test.
func withoutListener(t *testing.T, check fsm.HealthCheck) *cluster {
	return withTemplate(t, func(tpl *fsm.Template) {
		tpl.Args = []string{"elsewhere"}
		tpl.HealthCheck = &check
		tpl.Stop = &fsm.Stop{Signal: "USR1", Timeout: fsm.Duration(time.Minute)} // a Go program ignores it
	})
}

// takePort launches an instance, and serves at its address.
func (c *cluster) takePort(t *testing.T, id string) *fsm.Instance {
	t.Helper()
	c.Must(fsm.LaunchInstances{Group: "web", Term: 1, Launches: []fsm.Launch{{ID: id, Node: node}}})
	row := c.becomes(t, id, fsm.Running, fsm.Unknown)
	serveAt(t, row.Address)
	return row
}

// otherProgram passes every check, and counts them.
type otherProgram struct {
	http.Server
	checks atomic.Int32
}

func serveAt(t *testing.T, address string) *otherProgram {
	t.Helper()
	l, err := net.Listen("tcp", address)
	must(t, err)

	p := &otherProgram{}
	p.Handler = http.HandlerFunc(func(http.ResponseWriter, *http.Request) { p.checks.Add(1) })
	go func() { _ = p.Serve(l) }()
	t.Cleanup(func() { _ = p.Close() })
	return p
}

// endUnhealthy ends an instance whose stop has begun, and returns its last row.
func (c *cluster) endUnhealthy(t *testing.T, row *fsm.Instance) *fsm.Instance {
	t.Helper()
	c.becomes(t, row.ID, fsm.Running, fsm.Unhealthy)
	must(t, syscall.Kill(row.PID, syscall.SIGKILL))
	return c.becomes(t, row.ID, fsm.Failed, fsm.Unknown)
}

func TestAnotherProgramOnThePortOfAnInstance(t *testing.T) {
	c := withoutListener(t, frequentCheck)
	startReal(t, c, node)

	for _, id := range []string{"i1", "i2"} { // the first collision does not excuse the second
		row := c.endUnhealthy(t, c.takePort(t, id))

		_, port, _ := net.SplitHostPort(row.Address)
		if row.Reason != "another program listens on its port "+port+" on node "+node || !row.NodeFault || !row.HealthyAt.IsZero() {
			t.Errorf("got %+v", row)
		}
	}
}

// A worker without a service does not need its port, so it keeps running.
func TestAnotherProgramOnThePortOfAnUncheckedInstance(t *testing.T) {
	c := withoutListener(t, fsm.HealthCheck{Type: fsm.CheckNone})
	c.Must(fsm.PutGroup{Group: fsm.Group{Name: "site", Template: "app", MaxSize: 1, Service: &fsm.Service{}}})
	startReal(t, c, node)

	for _, group := range []string{"web", "site"} {
		c.Must(fsm.LaunchInstances{Group: group, Term: 1, Launches: []fsm.Launch{{ID: group + "1", Node: node}}})
		serveAt(t, c.becomes(t, group+"1", fsm.Running, fsm.Healthy).Address)
	}

	if row := c.endUnhealthy(t, c.row(t, "site1")); !strings.HasPrefix(row.Reason, "another program listens") || !row.NodeFault {
		t.Errorf("the instance with a service: %+v", row)
	}
	if row := c.row(t, "web1"); !row.Serves() {
		t.Errorf("the worker: %+v", row)
	}
}

// An earlier release has let the instance become healthy.
func TestAnAdoptedInstanceKeepsItsForeignListener(t *testing.T) {
	c := withoutListener(t, frequentCheck)
	n := startReal(t, c, node)
	c.Must(fsm.LaunchInstances{Group: "web", Term: 1, Launches: []fsm.Launch{{ID: "i1", Node: node}}})
	row := c.becomes(t, "i1", fsm.Running, fsm.Unknown)
	n.stop(t)

	server := serveAt(t, row.Address)
	c.Must(fsm.ReportInstances{Node: node, NodeIncarnation: n.epoch, Reports: []fsm.InstanceReport{{ID: "i1", State: fsm.Running, Health: fsm.Healthy}}})
	n.start(t)
	drivertest.Eventually(t, "three checks", func() bool { return server.checks.Load() >= 3 })
	if row = c.row(t, "i1"); !row.Serves() {
		t.Errorf("got %+v", row)
	}
}

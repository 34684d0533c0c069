package agent_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

var errReplica = errors.New("exit status 1")

// withOnlyATrafficCheck leaves out the health check, because the fake driver has one result for all commands.
func withOnlyATrafficCheck(t *fsm.Template) { t.TrafficCheck, t.HealthCheck = t.HealthCheck, nil }

// wantTraffic also checks that the instance is healthy, whatever its result.
func (w *world) wantTraffic(want fsm.CheckResult) *fsm.Instance {
	w.t.Helper()
	row := w.want(w.t, "i1", fsm.Running, fsm.Healthy)
	if failsHere := w.agent.FailsTrafficCheck("i1"); row.Traffic != want || failsHere != (want == fsm.CheckFailing) {
		w.t.Fatalf("the row has %q, and it fails on its node: %t; want %q", row.Traffic, failsHere, want)
	}
	return row
}

func TestTrafficCheckResults(t *testing.T) {
	for name, c := range map[string]struct {
		check func(context.Context) error
		// The instance still passes after one time, and has the result after a further one.
		passesFor, then time.Duration
		want            fsm.CheckResult
	}{
		"a refusal counts at once": {failsWith(errReplica), 0, 1200 * time.Millisecond, fsm.CheckFailing},
		"timeouts count after 3":   {hangs, 4500 * time.Millisecond, 2 * time.Second, fsm.CheckFailing},
		"the node cannot check":    {failsWith(fmt.Errorf("%w: disk", driver.ErrNotChecked)), 0, time.Hour, fsm.CheckPassing},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, withOnlyATrafficCheck, func(w *world) {
				w.launch("i1")
				w.pass(time.Millisecond)
				w.wantTraffic(fsm.CheckFailing)
				w.pass(2 * time.Second)

				w.setCheck(c.check, nil)
				w.pass(c.passesFor)
				w.wantTraffic(fsm.CheckPassing)
				w.pass(c.then)
				w.wantTraffic(c.want)

				before := w.State().Index()
				w.pass(time.Hour)
				w.wantTraffic(c.want)
				if n := w.State().Index() - before; n != 0 {
					t.Errorf("%d entries were written while nothing changed", n)
				}
			})
		})
	}
}

func TestTrafficCheckWithoutALeader(t *testing.T) {
	inBubble(t, withOnlyATrafficCheck, func(w *world) {
		w.launch("i1")
		w.pass(2 * time.Second)

		w.set(func(c *cluster) { c.cut = fsm.Errorf(fsm.NoLeader, "cluster", "", "has no leader") })
		w.setSick("i1", errReplica)
		w.pass(time.Minute)
		if row := w.row(t, "i1"); row.Traffic != fsm.CheckPassing || !w.agent.FailsTrafficCheck("i1") {
			t.Errorf("the node does not know better than the row, which has %q", row.Traffic)
		}

		w.set(func(c *cluster) { c.cut = nil })
		w.pass(5 * time.Second)
		w.wantTraffic(fsm.CheckFailing)
	})
}

func TestARestartedAgentKeepsTheClaim(t *testing.T) {
	inBubble(t, withOnlyATrafficCheck, func(w *world) {
		w.launch("i1")
		w.pass(2 * time.Second)
		since := w.wantTraffic(fsm.CheckPassing).TrafficSince

		w.stop()
		w.start()
		w.pass(time.Millisecond)
		w.wantTraffic(fsm.CheckPassing)
		w.pass(time.Minute)
		if row := w.wantTraffic(fsm.CheckPassing); !row.TrafficSince.Equal(since) {
			t.Errorf("its claim of %s is now of %s", since, row.TrafficSince)
		}
	})
}

func TestHeartbeatsFeedATrafficCheck(t *testing.T) {
	inBubble(t, func(t *fsm.Template) { t.TrafficCheck = &fsm.HealthCheck{Type: fsm.CheckTTL} }, func(w *world) {
		beat := func(failure error) {
			_, err := w.agent.Heartbeat(w.t.Context(), "i1", failure)
			must(t, err)
			w.pass(time.Second)
		}
		w.launchAndWait("i1")

		beat(nil)
		w.wantTraffic(fsm.CheckPassing)
		beat(errReplica)
		w.wantTraffic(fsm.CheckFailing)

		beat(nil)
		w.pass(8 * time.Second)
		w.wantTraffic(fsm.CheckPassing)
		w.pass(2 * time.Second)
		w.wantTraffic(fsm.CheckFailing)
	})
}

func TestCatchUpCheckWaitsForItsRise(t *testing.T) {
	withCatchUp := func(t *fsm.Template) {
		t.CatchUpCheck = &fsm.HealthCheck{Type: fsm.CheckExec, Command: []string{"/check"}, Rise: 3}
	}
	inBubble(t, withCatchUp, func(w *world) {
		w.launch("i1")
		for _, want := range []fsm.CheckResult{fsm.CheckFailing, fsm.CheckPassing} {
			w.pass(4 * time.Second)
			if row := w.row(t, "i1"); row.CatchUp != want || row.Traffic != "" {
				t.Errorf("catch-up %q and traffic %q, want %q and none", row.CatchUp, row.Traffic, want)
			}
		}
	})
}

func TestAContainerPublishesItsCheckedPorts(t *testing.T) {
	template := &fsm.Template{
		Driver: fsm.DriverDocker, Container: &fsm.Container{Ports: []int{22, 9000}},
		TrafficCheck: &fsm.HealthCheck{Type: fsm.CheckHTTP, Port: 8008}, CatchUpCheck: &fsm.HealthCheck{Type: fsm.CheckTCP, Port: 9000},
	}
	got := driver.SpecOf(&fsm.Instance{}, template).Container.Ports
	if !slices.Equal(got, []int{22, 9000, 8008}) || len(template.Container.Ports) != 2 {
		t.Errorf("it publishes %v, and its template has %v", got, template.Container.Ports)
	}
}

package agent_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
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

// joinAPrimary launches i1 in a set whose primary db2 is on another node.
func (w *world) joinAPrimary() {
	w.RunMember("db2", "n2", fsmtest.Address, &fsm.HealthCheck{Type: fsm.CheckTCP})
	w.ReportTraffic("db2", fsm.CheckPassing)
	w.Must(
		fsm.PutGroup{Group: fsm.Group{Name: "shop-db1", Template: "app", Project: "shop", Set: "db", MinSize: 1, MaxSize: 1, Desired: 1}},
		fsm.LaunchInstances{Group: "shop-db1", Term: 1, Launches: []fsm.Launch{{ID: "i1", Node: node}}},
	)
}

// flapBesideAPrimary leaves i1 as a standby that has claimed its set's name once.
func (w *world) flapBesideAPrimary() {
	w.joinAPrimary()
	w.wantServing(2*time.Second, "i1")
	w.setSick("i1", errReplica)
	w.wantServing(2*time.Second, "db2")
}

// wantServing checks where the name of the set leads after some time.
func (w *world) wantServing(after time.Duration, id string) {
	w.t.Helper()
	w.pass(after)
	if got := w.State().SetInstances("shop", "db"); len(got) != 1 || got[0].ID != id {
		w.t.Fatalf("the name leads to %+v, want %s", got, id)
	}
}

func TestARepeatedClaimMustLast(t *testing.T) {
	inBubble(t, withOnlyATrafficCheck, func(w *world) {
		w.flapBesideAPrimary()
		for range 20 {
			w.setSick("i1", nil)
			w.wantServing(4*time.Second, "db2")
			w.wantTraffic(fsm.CheckPassing)
			w.setSick("i1", errReplica)
			w.wantServing(1500*time.Millisecond, "db2")
		}

		w.setSick("i1", nil)
		w.wantServing(8*time.Second, "i1") // the primary may be frozen
	})
}

func TestOnlyAPassConfirmsAClaim(t *testing.T) {
	for _, check := range []func(context.Context) error{hangs, failsWith(driver.ErrNotChecked)} {
		inBubble(t, withOnlyATrafficCheck, func(w *world) {
			w.flapBesideAPrimary()
			w.setSick("i1", nil)
			w.pass(3 * time.Second)

			w.setCheck(check, nil)
			for range 10 {
				w.wantServing(time.Second, "db2")
			}
		})
	}
}

func TestALongIntervalDoesNotProlongTheWait(t *testing.T) {
	seldom := func(t *fsm.Template) {
		withOnlyATrafficCheck(t)
		t.TrafficCheck.Interval = fsm.Duration(20 * time.Second)
	}
	inBubble(t, seldom, func(w *world) {
		w.joinAPrimary()
		w.wantServing(5*time.Second, "i1")
		w.setSick("i1", errReplica)
		w.wantServing(25*time.Second, "db2")

		w.setSick("i1", nil)
		for waited := 0; waited < 25 && !w.row(w.t, "i1").ClaimWaits; waited++ {
			w.pass(time.Second)
		}
		w.wantServing(0, "db2")
		w.wantServing(7*time.Second, "i1")
	})
}

func TestOneHeartbeatCarriesARepeatedClaim(t *testing.T) {
	seldom := func(t *fsm.Template) {
		t.TrafficCheck = &fsm.HealthCheck{Type: fsm.CheckTTL, TTL: fsm.Duration(time.Minute)}
	}
	inBubble(t, seldom, func(w *world) {
		w.joinAPrimary()
		for _, failure := range []error{nil, errReplica, nil} {
			w.pass(time.Second)
			_, err := w.agent.Heartbeat(w.t.Context(), "i1", failure)
			must(t, err)
		}
		w.wantServing(4*time.Second, "db2")
		w.wantServing(2*time.Second, "i1")
	})
}

func TestARepeatedClaimDoesNotWaitForADeadNode(t *testing.T) {
	inBubble(t, withOnlyATrafficCheck, func(w *world) {
		w.flapBesideAPrimary()
		w.othersSeemDead.Store(true)
		w.setSick("i1", nil)
		w.wantServing(2500*time.Millisecond, "i1")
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

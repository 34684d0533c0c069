package agent_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// shutDown ends the process of the node. Its instances go on.
func (w *world) shutDown() {
	w.stop()
	w.driver.Reopen()
}

// comeBack registers and starts the next process of the node.
func (w *world) comeBack() {
	w.epoch++
	w.register()
	w.start()
}

func TestAPublicNodeAdoptsButStartsNothing(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.launchAndWait("i1")
		w.shutDown()
		w.isPublic = true
		w.comeBack()
		w.launchAndWait("i2")

		refused := w.want(t, "i2", fsm.Failed, fsm.Unknown)
		wantInReason(t, refused, "on a public address")
		if !refused.NodeFault || w.runs("i2") || !w.runs("i1") {
			t.Errorf("i1 runs: %t; i2 is %+v", w.runs("i1"), refused)
		}
	})
}

func TestARestartedNodeAdoptsWhatRuns(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.launchAndWait("i1", "i2", "i3")
		w.shutDown()
		w.driver.End("i2", driver.Exit{Known: true, Code: 2}, "")
		w.comeBack()
		w.pass(time.Second)
		w.want(t, "i1", fsm.Running, fsm.Healthy)
		if row := w.want(t, "i2", fsm.Failed, fsm.Unknown); !strings.HasPrefix(row.Reason, "exit status 2 after ") {
			t.Errorf("got the reason %q", row.Reason)
		}
		w.want(t, "i3", fsm.Running, fsm.Healthy)
		w.driver.End("i3", driver.Exit{}, "")
		w.pass(time.Second)
		w.want(t, "i3", fsm.Failed, fsm.Unknown)
		w.onceEach()
	})
}

func TestAMachineThatCrashedHasLostItsProcesses(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.launchAndWait("i1", "i2")
		w.Must(fsm.StopInstances{Instances: []string{"i2"}})
		w.shutDown()
		w.driver.EndAll()
		w.comeBack()
		w.pass(time.Second)
		wantReason(t, w.want(t, "i1", fsm.Failed, fsm.Unknown), "the process was gone when the node restarted")
		w.want(t, "i2", fsm.Stopped, fsm.Unknown)
		w.onceEach()
	})
}

// slowDriver cannot list its instances at first.
type slowDriver struct {
	driver.Driver
	ready atomic.Bool
}

func (d *slowDriver) List(ctx context.Context) ([]driver.Status, error) {
	if !d.ready.Load() {
		return nil, errors.New("not up yet")
	}
	return d.Driver.List(ctx)
}

func TestADriverThatCannotTellYet(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.launchAndWait("i1", "i2")
		w.shutDown()
		w.driver.End("i2", driver.Exit{}, "")
		slow := &slowDriver{Driver: w.driver}
		w.drivers = []driver.Driver{slow}
		w.comeBack()
		w.pass(time.Minute)
		w.want(t, "i1", fsm.Running, fsm.Healthy)
		w.want(t, "i2", fsm.Running, fsm.Healthy)
		slow.ready.Store(true)
		w.pass(11 * time.Second)
		w.want(t, "i1", fsm.Running, fsm.Healthy)
		w.want(t, "i2", fsm.Failed, fsm.Unknown)
		w.driver.End("i1", driver.Exit{}, "")
		w.pass(time.Second)
		w.want(t, "i1", fsm.Failed, fsm.Unknown)
	})
}

func TestAClaimOfAnEarlierProcessIsNotLaunched(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.stop()
		w.launch("i1")
		w.Must(fsm.ReportInstances{Node: node, NodeIncarnation: w.epoch, Reports: []fsm.InstanceReport{{ID: "i1", State: fsm.Starting}}})
		w.comeBack()
		w.pass(time.Second)
		w.want(t, "i1", fsm.Failed, fsm.Unknown)
		if n := len(w.driver.Launches()); n != 0 {
			t.Errorf("%d launches of what may have run before", n)
		}
	})
}

func TestADrainGoesOnAfterARestart(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.launchAndWait("i1", "i2")
		w.Must(fsm.StopInstances{Instances: []string{"i1", "i2"}})
		w.pass(time.Second)
		w.shutDown()
		w.Must(fsm.ReportInstances{Node: node, NodeIncarnation: epoch, Reports: []fsm.InstanceReport{{ID: "i2", State: fsm.Stopping}}})
		w.comeBack()
		w.pass(time.Second)
		w.want(t, "i1", fsm.Draining, fsm.Unknown)
		w.want(t, "i2", fsm.Stopped, fsm.Unknown)
		w.pass(5 * time.Second)
		w.want(t, "i1", fsm.Stopped, fsm.Unknown)
	})
}

// TestNothingIsDoneOnAnOldState is the guard against a state that cannot be
// trusted: empty, or a replay of what an earlier process has done.
func TestNothingIsDoneOnAnOldState(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.launchAndWait("i1", "i2")
		w.shutDown()
		w.epoch++ // the states below do not show this process
		whole := w.cluster
		for name, old := range map[string]func() *cluster{
			"an empty state": newCluster,
			"a state that does not know the node": func() *cluster {
				c := newCluster()
				c.SetTerm(9) // newer than what the driver has seen, so that its fence lets a stop pass
				c.Must(fsm.InitCluster{ID: "c1"}, fsm.RaiseLevel{To: fsm.NewestLevel})
				return c
			},
			"a state before the instances": func() *cluster {
				c := newCluster()
				c.Must(fsm.InitCluster{ID: "c1"}, fsm.RaiseLevel{To: fsm.NewestLevel})
				c.Must(fsm.RegisterNode{Node: fsm.Node{Name: node, Incarnation: epoch}})
				return c
			},
			"a state in which they were still planned": func() *cluster {
				c := newCluster()
				c.Must(fsm.InitCluster{ID: "c1"}, fsm.RaiseLevel{To: fsm.NewestLevel})
				c.Must(fsm.PutTemplate{Template: fsm.Template{Name: "app", Driver: "fake"}})
				c.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "app", MaxSize: 500}})
				c.Must(fsm.RegisterNode{Node: fsm.Node{Name: node, Incarnation: epoch}})
				c.Must(fsm.LaunchInstances{Group: "web", Term: 1, Launches: []fsm.Launch{{ID: "i3", Node: node}}})
				return c
			},
		} {
			w.cluster = old()
			w.start()
			w.pass(time.Minute)
			if !w.runs("i1") || !w.runs("i2") {
				t.Errorf("%s: ended what runs", name)
			}
			if n := len(w.driver.Launches()); n != 2 {
				t.Errorf("%s: launched", name)
			}
			w.stop()
		}
		w.cluster = whole
		w.register()
		w.start()
		w.pass(time.Second)
		w.want(t, "i1", fsm.Running, fsm.Healthy)
		w.onceEach()
	})
}

func TestOrphansAreEnded(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.launchAndWait("i1", "i2", "i3")
		_, err := w.driver.Start(t.Context(), driver.Spec{ID: nobodys})
		must(t, err)
		w.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n3", Incarnation: 1, Drivers: []string{"fake"}}}) // it can replace them
		w.Must(fsm.NodeDown{Node: node, Incarnation: w.epoch, Term: 1, Reason: "cut off"})
		w.pass(20 * time.Second)
		for _, id := range []string{"i1", "i2", "i3", nobodys} {
			w.wantRuns(id, false) // it was lost and replaced
		}
		w.want(t, "i1", fsm.Lost, fsm.Unknown)
	})
}

func TestAnInstanceThatNothingCouldReplaceGoesOn(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.launchAndWait("i1")
		own, _ := w.State().Nodes.Get(node)
		w.Must(fsm.NodeDown{Node: node, Incarnation: w.epoch, Term: 1, Reason: "cut off"})
		w.pass(20 * time.Second)

		w.Must(fsm.RegisterNode{Node: *own})
		w.pass(20 * time.Second)
		w.wantRuns("i1", true)
		w.want(t, "i1", fsm.Running, fsm.Healthy)
		w.onceEach()
	})
}

func TestARemovedNodeEndsWhatItRuns(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.launchAndWait("i1")
		w.Must(fsm.RemoveNode{Node: node})
		w.pass(20 * time.Second)
		w.wantRuns("i1", false)
	})
}

func TestReportsSurviveAFailover(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.launchAndWait("i1", "i2")
		w.set(func(c *cluster) { c.cut = fsm.Errorf(fsm.NoLeader, "cluster", "", "has no leader") })
		w.driver.End("i1", driver.Exit{Known: true, Code: 1}, "")
		w.setSick("i2", errSick)
		w.pass(30 * time.Second)
		w.want(t, "i1", fsm.Running, fsm.Healthy)
		w.set(func(c *cluster) { c.cut, c.lost = nil, 2 })
		w.pass(20 * time.Second)
		w.want(t, "i1", fsm.Failed, fsm.Unknown)
		w.want(t, "i2", fsm.Running, fsm.Unhealthy)
		w.set(func(c *cluster) {
			if c.strangers != 0 || c.lost != 0 {
				t.Errorf("%d requests came instead of the repetition of a lost one (%d left to lose)", c.strangers, c.lost)
			}
		})
		w.onceEach()
	})
}

func TestRefusedReportsAreKept(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.set(func(c *cluster) { c.cut = fsm.Errorf(fsm.Conflict, "node", node, "has restarted since this report") })
		w.launch("i1")
		w.pass(30 * time.Second)
		w.want(t, "i1", fsm.Planned, fsm.Unknown)
		w.set(func(c *cluster) { c.cut = nil })
		w.pass(10 * time.Second)
		w.want(t, "i1", fsm.Running, fsm.Healthy)
	})
}

func TestAHealthThatComesLateDoesNotTouchADrain(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.launchAndWait("i1")
		w.set(func(c *cluster) { c.cut = fsm.Errorf(fsm.NoLeader, "cluster", "", "has no leader") })
		w.setSick("i1", errSick)
		w.pass(20 * time.Second)
		w.Must(fsm.StopInstances{Instances: []string{"i1"}, Cause: "scale-in"})
		w.set(func(c *cluster) { c.cut = nil })
		w.pass(2500 * time.Millisecond)
		wantReason(t, w.want(t, "i1", fsm.Draining, fsm.Unknown), "scale-in")
	})
}

func TestAWatchThatLagsOrReplaysLaunchesNothingTwice(t *testing.T) {
	for name, fault := range map[string]func(*cluster){
		"replays": func(c *cluster) { c.replay = true },
		"lags":    func(c *cluster) { c.lag = 3 },
		"both":    func(c *cluster) { c.replay, c.lag = true, 7 },
		"unknown": func(c *cluster) { c.lost = 5 },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, nil, func(w *world) {
				w.set(fault)
				for k := range 10 {
					w.launch(many(10 * (k + 1))[10*k:]...)
					w.pass(300 * time.Millisecond)
				}
				w.pass(20 * time.Second)
				for k, id := range many(100) {
					w.want(t, id, fsm.Running, fsm.Healthy)
					if k%2 == 0 {
						w.Must(fsm.StopInstances{Instances: []string{id}})
					}
				}
				w.pass(30 * time.Second)
				for k, id := range many(100) {
					if want := k%2 != 0; w.runs(id) != want {
						t.Errorf("%s runs: %v, want %v (%s)", id, !want, want, w.row(t, id).State)
					}
				}
				w.onceEach()
			})
		})
	}
}

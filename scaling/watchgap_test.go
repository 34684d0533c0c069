package scaling_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// missRequests makes the proxies report what a real meter finds after requests that met no instance at all.
func (w *world) missRequests() {
	m := canary.NewMeter(w.State().Comparison("web"))
	m.Reroute(0, 1, 0)
	m.Reroute(time.Second, 0, 0)
	for range 50 {
		m.RecordUnserved(2 * time.Second)
	}

	finding := canary.Assess(m.Read(3*time.Second), "v3")
	if finding.Suspicion == "" || finding.Harm != canary.HarmUnknown {
		w.t.Fatalf("the finding is %+v, want a suspicion that proves nothing", finding)
	}
	w.proxies.override = func(f *canary.Finding) { *f = finding }
}

func (w *world) stopAndStart() {
	size := w.group().Desired
	w.change(func(g *fsm.Group) { g.MinSize, g.MaxSize, g.Desired = 0, 0, 0 })
	w.run(10 * time.Second)
	w.missRequests()
	w.change(func(g *fsm.Group) { g.MinSize, g.MaxSize, g.Desired = size, size, size })
}

func watchedWithVolume(t *testing.T) *volumeWorld {
	w := newVolumeWorld(t)
	judged(w.world)
	w.change(func(g *fsm.Group) { g.Update.Watch = quick.Watch })
	w.deploy(good)
	w.prepare("")
	w.until(fsm.RolloutSucceeded)
	return w
}

func TestWatchComparesNothingAfterAStop(t *testing.T) {
	w := watched(t, quick)
	w.stopAndStart()
	w.untilWatch(fsm.WatchPassed, "no sign of harm")
}

func TestWatchExcusesAGapThatTheVersionDidNotCause(t *testing.T) {
	for name, cause := range map[string]func(*volumeWorld){
		"stopped": func(w *volumeWorld) { w.stopAndStart() },
		"stopped after a crash": func(w *volumeWorld) {
			w.report(fsm.Failed, "", "exit status 1", w.only())
			w.run(10 * time.Second)
			w.stopAndStart()
		},
		"missing volume": func(w *volumeWorld) {
			w.reportVolume("its directory is gone")
			w.report(fsm.Failed, "", "exit status 1", w.only())
		},
		"node down": func(w *volumeWorld) { w.setNode(w.home, false) },
	} {
		t.Run(name, func(t *testing.T) {
			w := watchedWithVolume(t)
			cause(w)
			w.missRequests()
			w.untilWatch(fsm.WatchPassed, "no sign of harm")
		})
	}
}

func TestWatchBlamesAGapAfterACrash(t *testing.T) {
	w := watchedWithVolume(t)
	w.report(fsm.Failed, "", "exit status 1", w.only())
	w.missRequests()
	w.untilWatch(fsm.WatchReported, "failed 50 of its last 50 requests")
}

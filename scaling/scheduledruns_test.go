package scaling_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
)

func TestScheduledRunWaitsUntilItsDeadline(t *testing.T) {
	for _, c := range []struct {
		name string
		// nodeAfter is when a node joins, and last the time of the last pass.
		nodeAfter, last time.Duration
		state           fsm.RunState
		reason          string
	}{
		{"a node joins in time", 30 * time.Minute, 30 * time.Minute, fsm.RunPlanned, ""},
		{"no node joins", 2 * time.Hour, time.Hour - time.Second, fsm.RunCanceled, "no node could start it by its deadline: "},
		{"its node never claims it", 0, time.Hour + time.Second, fsm.RunCanceled, "no node had started it by its deadline"},
		{"a node joins too late", time.Minute + time.Hour, time.Minute + time.Hour, fsm.RunCanceled, "no node had started it by its deadline"},
	} {
		t.Run(c.name, func(t *testing.T) {
			now := modelTime
			cluster := fsmtest.New()
			cluster.Clock = func() time.Time { return now }
			cluster.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
			cluster.Group("web", nil)
			cron := cluster.Must(fsm.PutCron{Cron: fsm.Cron{Group: "web", Name: "task", At: "* * * * *", Command: []string{"/task"}}}).Value.(*fsm.Cron)

			due := now.Add(time.Minute)
			now = due
			cluster.Must(fsm.FireCron{Term: fsmtest.Term, Group: "web", Cron: "task", Revision: cron.Revision, ScheduledAt: due})

			planner := scaling.Planner{Term: fsmtest.Term, NewID: func() string { return "R" }}
			for _, after := range []time.Duration{0, c.last} {
				now = due.Add(after)
				if after == c.nodeAfter {
					cluster.Node(fsm.Node{Name: "n1"})
				}
				for _, command := range planner.Plan(cluster.State(), now).Commands() {
					cluster.Must(command)
				}
			}

			r, _ := cluster.State().LookupRun("web", 1)
			if r.State != c.state || !strings.HasPrefix(r.Reason, c.reason) {
				t.Errorf("the run is %s: %s", r.State, r.Reason)
			}
		})
	}
}

// fireCron creates a cron of the group, and makes its first start.
func (w *volumeWorld) fireCron() {
	put := fsm.PutCron{Cron: fsm.Cron{Group: "web", Name: "task", At: "* * * * *", Command: []string{"/task"}}}
	cron := w.Must(put).Value.(*fsm.Cron)

	w.now = w.now.Add(time.Second)
	w.must(w.t, fsm.FireCron{Term: fsmtest.Term, Group: "web", Cron: "task", Revision: cron.Revision, ScheduledAt: w.now})
}

func (w *volumeWorld) expectRun(state fsm.RunState, version int, reason string) {
	w.t.Helper()
	if r := w.lastRun(); r.State != state || r.Release.Version != version || !strings.Contains(r.Reason, reason) {
		w.t.Errorf("the run of %s is %s (%s), want version %d %s (%s)", r.Release, r.State, r.Reason, version, state, reason)
	}
}

func TestCronOnVolumesWaitsForTheNewVersion(t *testing.T) {
	w := newVolumeWorld(t)
	w.deploy(good)
	w.prepare("")
	w.tick() // the old instance stops

	w.fireCron()
	w.tick()
	w.expectRun(fsm.RunPending, 2, "")

	w.until(fsm.RolloutSucceeded)
	w.tick()
	w.expectRun(fsm.RunPlanned, 3, "")
}

func TestCronDoesNotRunTheOldVersionOnConvertedData(t *testing.T) {
	w := newVolumeWorld(t)
	w.deploy(diesLate)
	w.prepare("")
	w.until(fsm.RolloutFailed)

	w.fireCron()
	w.tick()
	w.expectRun(fsm.RunPending, 2, "")

	w.now = w.lastRun().StartBy.Add(-2 * time.Second)
	w.tick()
	w.expectRun(fsm.RunCanceled, 2, "may have converted")

	w.must(t, fsm.RunCron{Group: "web", Cron: "task"})
	w.tick()
	w.expectRun(fsm.RunCanceled, 2, "may have converted")
}

func TestCronOnVolumesRunsBesideTheOldInstance(t *testing.T) {
	w := newVolumeWorld(t)
	w.deploy(good)
	w.tick() // its node has not fetched the program yet

	w.fireCron()
	w.tick()
	w.expectRun(fsm.RunPlanned, 2, "")
}

func TestGroupWithOnlyACronGetsItsNewVersion(t *testing.T) {
	for name, c := range map[string]struct {
		size       int
		hasService bool
		// before is the rollout's state before the cron exists, and after its state and the version of the run afterwards.
		before, after fsm.RolloutState
		version       int
	}{
		"it never had an instance": {0, false, fsm.RolloutSucceeded, fsm.RolloutSucceeded, 3},
		"a former worker":          {1, false, fsm.RolloutStalled, fsm.RolloutSucceeded, 3},
		"a stopped server":         {1, true, fsm.RolloutStalled, fsm.RolloutStalled, 2},
	} {
		t.Run(name, func(t *testing.T) {
			w := &volumeWorld{world: newWorld(t, c.size, fsm.Update{}, func(w *world) { w.hasService = c.hasService })}
			w.change(func(g *fsm.Group) { g.MaxSize, g.Desired = 0, 0 })
			w.deploy(good)
			w.until(c.before)

			w.must(t, fsm.PutCron{Cron: fsm.Cron{Group: "web", Name: "task", At: "* * * * *", Command: []string{"/task"}}})
			w.run(time.Minute)
			w.until(c.after)
			w.must(t, fsm.RunCron{Group: "web", Cron: "task"})
			w.expectRun(fsm.RunPending, c.version, "")
		})
	}
}

// reportLastRun reports a state of the newest run, as its node would.
func (w *volumeWorld) reportLastRun(state fsm.InstanceState) {
	r := w.lastRun()
	report := fsm.InstanceReport{ID: r.Instance, State: state}
	if state.Terminal() {
		report.ExitCode = new(143)
	}
	w.must(w.t, fsm.ReportInstances{Node: r.Node, NodeIncarnation: w.incarnation(), Reports: []fsm.InstanceReport{report}})
}

// beginLastRun places the newest run, and lets its command begin.
func (w *volumeWorld) beginLastRun() {
	w.tick()
	w.reportLastRun(fsm.Starting)
	w.reportLastRun(fsm.Running)
}

func (w *volumeWorld) runOldVersion() {
	w.must(w.t, fsm.StartRun{Group: "web", Version: 2, Command: []string{"/task"}})
}

func TestTheNewVersionStartsOnVolumesAfterTheOldRunsHaveEnded(t *testing.T) {
	for name, start := range map[string]func(*volumeWorld){"a cron": (*volumeWorld).fireCron, "a one-off command": (*volumeWorld).runOldVersion} {
		t.Run(name, func(t *testing.T) {
			w := newVolumeWorld(t)
			start(w)
			w.beginLastRun()

			w.deploy(good)
			w.run(5 * time.Second) // its node has not fetched the program yet
			w.expectRun(fsm.RunRunning, 2, "")

			w.prepare("")
			w.run(time.Minute)
			w.expectRun(fsm.RunStopping, 2, "may convert")
			w.want("instances beside the run", len(w.living()), 0)
			if r := w.rollout(); r.State != fsm.RolloutRunning || !strings.Contains(r.Waiting, "run 1 ") {
				t.Errorf("the rollout is %s, and waits for %q", r.State, r.Waiting)
			}

			w.reportLastRun(fsm.Stopped)
			w.until(fsm.RolloutSucceeded)
			w.serving(map[int]int{3: 1})
		})
	}
}

func TestARolloutLeavesOtherRunsAlone(t *testing.T) {
	for name, c := range map[string]struct {
		hasOverlap    bool
		before, after func(*volumeWorld)
	}{
		"a restart":                    {false, (*volumeWorld).fireCron, func(w *volumeWorld) { w.Must(fsm.RestartGroup{Group: "web"}) }},
		"volumes with overlap":         {true, (*volumeWorld).fireCron, func(w *volumeWorld) { w.deploy(good) }},
		"a user names the old version": {false, func(w *volumeWorld) { w.deploy(good); w.tick(); w.runOldVersion() }, func(*volumeWorld) {}},
	} {
		t.Run(name, func(t *testing.T) {
			mounts := []fsm.VolumeMount{{Name: "data", Overlap: c.hasOverlap}}
			w := &volumeWorld{world: newWorld(t, 1, fsm.Update{}, func(w *world) { w.mounts = mounts })}
			w.reportVolume("")

			c.before(w)
			w.beginLastRun()
			c.after(w)
			w.prepare("")

			w.until(fsm.RolloutSucceeded)
			w.expectRun(fsm.RunRunning, 2, "")
		})
	}
}

func TestARollbackStopsTheRunsOfTheNewVersion(t *testing.T) {
	w := newVolumeWorld(t)
	w.deploy(good)
	w.prepare("")
	w.tick() // the old instance stops

	w.must(t, fsm.StartRun{Group: "web", Command: []string{"/repair"}})
	w.beginLastRun()
	w.expectRun(fsm.RunRunning, 3, "")

	w.must(t, fsm.RollBackGroup{Group: "web"})
	w.prepare("")
	w.run(time.Minute)
	w.expectRun(fsm.RunStopping, 3, "may convert")
	w.want("instances beside the run", len(w.living()), 0)
}

func TestAVersionThatOnlyReadsLeavesRunsAlone(t *testing.T) {
	w := &volumeWorld{world: newWorld(t, 1, fsm.Update{}, func(w *world) {
		w.image, w.mounts = "export:1", []fsm.VolumeMount{{Name: "data", Path: "/data", ReadOnly: true}}
		n := fsm.Node{Name: "containers", Incarnation: 1, Drivers: []string{fsm.DriverDocker}, Resources: fsm.Resources{CPU: 4, MemoryMiB: 4096}}
		w.must(t, fsm.RegisterNode{Node: n})
	})}
	w.reportVolume("")
	w.fireCron()
	w.beginLastRun()

	w.deploy(good)
	w.prepare("")
	w.until(fsm.RolloutSucceeded)
	w.expectRun(fsm.RunRunning, 2, "")
}

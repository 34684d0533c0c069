package scaling_test

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/canary"
)

// Further ways in which the instances of a version behave.
const (
	failsSome = "fails a fifth of its requests"
	leaks     = "runs out of memory after a minute"
)

const outOfMemory = "killed by signal KILL after 1m0s (exceeded its memory limit)"

// proxies play the judge of plain deploys for a world.
type proxies struct {
	// outage makes every version fail its requests, while health checks pass.
	outage bool
	// override, if set, edits each finding.
	override func(*canary.Finding)
	// load, if set, makes the findings from requests instead.
	load *meteredLoad
	// together is for how many seconds both versions have got traffic.
	together int
}

// judged makes a world's proxies report findings.
func judged(w *world) { w.proxies = &proxies{} }

// findings returns what the proxies have found in the last second.
func (w *world) findings() map[string]canary.Finding {
	c := w.State().Comparison("web")
	if w.proxies == nil || c.IsZero() {
		return nil
	}

	f := canary.Finding{Comparison: c}
	switch {
	case w.proxies.load != nil:
		f = w.proxies.load.serve(w, c)
	case !w.noTraffic && w.getsTraffic(c.New):
		w.compare(&f)
	}
	if w.proxies.override != nil {
		w.proxies.override(&f)
	}
	return map[string]canary.Finding{"web": f}
}

func (w *world) getsTraffic(r fsm.Release) bool {
	return slices.ContainsFunc(w.pool(w.split().Main()), func(i *fsm.Instance) bool { return i.Release() == r })
}

func (w *world) compare(f *canary.Finding) {
	var newIsBad, oldIsBad bool
	f.New, newIsBad = w.responses(f.Comparison.New)
	f.Old, oldIsBad = w.responses(f.Comparison.Old)
	if newIsBad {
		f.Suspicion = "it does worse than before"
	}

	w.proxies.together++
	if !w.getsTraffic(f.Comparison.Old) {
		w.proxies.together = 0
	}

	switch {
	case w.proxies.together < 3:
	case newIsBad && oldIsBad:
		f.Harm = canary.HarmShared
	case newIsBad:
		f.Harm, f.Reason = canary.HarmProven, "it does worse than the old version"
	case oldIsBad:
		f.Harm = canary.HarmOld
	default:
		f.Harm = canary.HarmNone
	}
}

func (w *world) responses(r fsm.Release) (m fsm.Measurement, isBad bool) {
	m.Requests = 100
	switch behaviour := w.behaves[r.Version]; {
	case w.proxies.outage, behaviour == wrong:
		m.Errors = 100
	case behaviour == failsSome:
		m.Errors = 20
	case behaviour != slow:
		return m, false
	}
	return m, true
}

// watched returns a group of three that has had versions 2 and 3, and whose version 4 has just succeeded.
func watched(t *testing.T, u fsm.Update, prepare ...func(*world)) *world {
	w := newWorld(t, 3, u, append(prepare, judged)...)
	for range 2 {
		w.deploy(good)
		w.until(fsm.RolloutSucceeded)
	}
	return w
}

// watch returns the newest watch.
func (w *world) watch() fsm.RolloutWatch {
	for _, r := range w.State().Rollouts.Backward("web/") {
		if r.Watch.State != "" {
			return r.Watch
		}
	}
	return fsm.RolloutWatch{}
}

// untilWatch waits for a state of the newest watch, checks its outcome, and returns how long that took.
func (w *world) untilWatch(state fsm.WatchState, outcome string) (took time.Duration) {
	w.t.Helper()
	for ; w.watch().State != state; took += time.Second {
		w.tick()
		if took > 15*time.Minute {
			w.t.Fatalf("the watch is not %s: %+v\n%s", state, w.watch(), w.explain(0))
		}
	}
	if !strings.Contains(w.watch().Outcome, outcome) {
		w.t.Errorf("the watch is %s because of %q, want %q in it", state, w.watch().Outcome, outcome)
	}
	return took
}

// controls returns the active controls.
func (w *world) controls() []*fsm.Instance {
	return slices.DeleteFunc(w.in(fsm.Planned, fsm.Starting, fsm.Running), func(i *fsm.Instance) bool { return !i.IsControl() })
}

// untilControlServes lets a comparison begin that has no result yet, and returns its control.
func (w *world) untilControlServes() *fsm.Instance {
	w.t.Helper()
	w.proxies.override = func(f *canary.Finding) { f.Harm, f.Suspicion = canary.HarmUnknown, "it does worse than before" }
	w.untilWatch(fsm.WatchComparing, "worse than before")
	w.run(4 * time.Second)
	if list := w.controls(); len(list) != 1 || !list[0].Serves() {
		w.t.Fatalf("the controls are %+v", list)
	}
	return w.controls()[0]
}

// kill lets an instance run out of memory.
func (w *world) kill(i *fsm.Instance) { w.report(fsm.Failed, "", outOfMemory, i) }

// carrying counts the healthy instances but for a control.
func (w *world) carrying() (n int) {
	for _, i := range w.in(fsm.Running) {
		if i.Serves() && !i.IsControl() {
			n++
		}
	}
	return n
}

// mayDropBadVersion reports whether a rollback may leave fewer instances than maxUnavailable allows.
func (w *world) mayDropBadVersion() bool {
	r, g := w.rollout(), w.group()
	failed := r.Canary
	if watched, ok := w.State().Rollouts.Get(fsm.RolloutKey("web", r.Reverts)); ok {
		failed = watched.Watch.New
	}
	isRollingBack := r.Reverts != 0 || r.State == fsm.RolloutRollingBack
	return isRollingBack && 2*failed.Errors > failed.Requests && 2*w.carrying() >= g.Desired
}

// checkWatch checks what holds for watches and controls after every pass.
func (w *world) checkWatch() {
	w.t.Helper()
	last := w.rollout()
	for _, r := range w.State().Rollouts.All() {
		if r.Watch.State.Active() && (r.ID != last.ID || r.Rollback || (r.State != fsm.RolloutSucceeded && !r.HasSwitched())) {
			w.t.Fatalf("this rollout is watched: %+v", r)
		}
	}

	for k, i := range w.controls() {
		if k > 0 || last.Watch.State != fsm.WatchComparing || i.ControlOf != last.ID || i.Release() != last.From {
			w.t.Fatalf("control %d is %+v, in rollout %+v", k, i, last)
		}
	}
}

// TestRandomWatches adds arbitrary findings, kills for memory and new leaders to all that users and faults can do.
// Every watch ends, only a comparison rolls back, and nothing returns by itself to a version that a watch has rejected.
func TestRandomWatches(t *testing.T) {
	tier.Require(t, tier.CI)
	for seed := range tier.Seeds(6, 6, 20_000) {
		t.Run(strconv.Itoa(seed), func(t *testing.T) { walkWatches(t, seed) })
	}
}

func walkWatches(t *testing.T, seed int) {
	rng := rand.New(rand.NewPCG(uint64(seed), 39))
	u := []fsm.Update{{}, {MaxUnavailable: 1}, blueGreen, {MaxSurge: new(0), MaxUnavailable: 2}, {}, bothStages}[seed%6]
	u.Bake, u.Watch = new(fsm.Duration(7*time.Second)), new(fsm.Duration(90*time.Second))
	w := newWorld(t, 3, u, judged)
	w.change(func(g *fsm.Group) { g.MaxSize = 12 })

	rejected := map[int]bool{}
	for range 25 {
		w.disturbWatch(rng)
		for range rng.IntN(30) {
			w.tickWatched(rejected)
		}
	}

	w.dbDown, w.fullDisk, w.proxies = false, "", &proxies{}
	w.setNode("n1", true)
	w.setNode("n2", true)
	_, _ = w.Propose(t.Context(), fsm.ResumeRollout{Group: "web"})
	for k := 0; !w.isSettled(); k++ {
		w.tickWatched(rejected)
		if k > 1200 {
			t.Fatalf("it does not settle: %+v\n%s", w.rollout(), w.explain(0))
		}
	}
	w.serving(map[int]int{w.group().Version: w.group().Desired})
}

func (w *world) isSettled() bool {
	_, active, healthy := tally(w.State(), "web")
	return w.rollout().State.Terminal() && !w.watch().State.Active() && active == healthy && healthy == w.group().Desired
}

// tickWatched lets a second pass, and checks the rollbacks of watches. It adds their versions to rejected.
func (w *world) tickWatched(rejected map[int]bool) {
	w.t.Helper()
	before, controls := w.rollout(), w.controls()
	w.tick()

	if r := w.rollout(); r.ID != before.ID {
		if r.Reverts != before.ID || r.To != before.From || r.Run != 0 || len(controls) != 1 || before.Watch.ReportOnly != "" {
			w.t.Fatalf("with %d controls, the planner follows %+v by %+v", len(controls), before, r)
		}
		rejected[before.To.Version] = true
	}
	if g := w.group(); rejected[g.Version] || rejected[w.State().LastGood(&g).Version] {
		w.t.Fatalf("a rejected version is back: %+v", w.rollout())
	}
}

func (w *world) disturbWatch(rng *rand.Rand) {
	switch rng.IntN(10) {
	case 0, 1:
		if w.rollout().State.Terminal() {
			w.deploy(good)
			w.proxies.override = nil
			w.run(30 * time.Second)
		}
	case 2, 3, 4:
		harm, suspicion := canary.Harm(rng.IntN(int(canary.HarmOld)+1)), []string{"", "it does worse", "it does worse"}[rng.IntN(3)]
		errors := []uint64{20, 100}[rng.IntN(2)]
		w.proxies.override = func(f *canary.Finding) {
			*f = canary.Finding{Comparison: f.Comparison, Harm: harm, Reason: "by chance", Suspicion: suspicion}
			f.New, f.Old = fsm.Measurement{Requests: 100, Errors: errors}, fsm.Measurement{Requests: 100}
		}
	case 5:
		for _, i := range w.in(fsm.Running) {
			n, _ := w.State().Nodes.Get(i.Node)
			if rng.IntN(2) == 0 {
				report := fsm.InstanceReport{ID: i.ID, State: fsm.Failed, Reason: outOfMemory}
				w.must(w.t, fsm.ReportInstances{Node: i.Node, NodeIncarnation: n.Incarnation, Reports: []fsm.InstanceReport{report}})
			}
		}
	case 6: // a new leader knows nothing at first
		known := w.proxies
		w.proxies = nil
		w.run(2 * time.Second)
		w.proxies = known
	default:
		w.disturb(rng)
	}
}

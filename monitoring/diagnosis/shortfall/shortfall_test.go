package shortfall_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis/shortfall"
	"github.com/pacelinehq/paceline/scaling/policy"
)

const interval = 5 * time.Second

// world is the group web, with 2 of 1 to 50 instances, which the real autoscaler sizes. Instances serve at once.
type world struct {
	*fsmtest.Cluster
	now time.Time
	// load is the total of each metric. Without one, nothing is measured.
	load    float64
	shards  fsm.RoutedShards
	waiting float64
	// loaded is the number of instances that have sticky sessions; 0 for all.
	loaded int
}

func newWorld(policies ...fsm.Policy) *world {
	w := &world{Cluster: fsmtest.New(), now: time.Date(2100, 1, 2, 12, 0, 0, 0, time.UTC), load: 200}
	w.Clock = func() time.Time { return w.now }
	w.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	w.Must(fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: "/bin/web", PricePerHour: 0.1}})
	w.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MinSize: 1, MaxSize: 50, Desired: 2}})
	for _, p := range policies {
		w.put(p)
	}
	return w
}

func (w *world) put(p fsm.Policy) {
	p.Group = "web"
	w.Must(fsm.PutPolicy{Policy: p})
}

func (w *world) group() *fsm.Group {
	g, _ := w.State().Groups.Get("web")
	return g
}

func (w *world) update(change func(*fsm.Group)) {
	g := *w.group()
	change(&g)
	w.Must(fsm.PutGroup{Group: g})
}

// run evaluates for a minute, and returns the shortfall after it as one line; "" for none.
func (w *world) run() string {
	for range time.Minute / interval {
		w.now = w.now.Add(interval)
		b := w.State().BasisOf(w.group())
		o := fsm.Observation{At: w.now, Interval: fsm.Duration(interval), Startup: fsm.Duration(interval), Serving: b.Desired, Shards: w.shards}
		if w.loaded > 0 {
			o.Idle = b.Desired - w.loaded
		}
		if w.load > 0 {
			o.Readings = []fsm.Reading{
				{Metric: "requests", Value: w.load / float64(b.Desired), Total: w.load},
				{Metric: "waiting", Value: w.waiting / float64(b.Desired), Total: w.waiting},
			}
			o.Completed = w.load
		}

		round := fsm.RecordRound{Term: fsmtest.Term, Revision: w.State().Revision()}
		round.Add("web", new(policy.Decide(&b, &o)), "the load")
		w.Must(round)
	}

	found, isHeld := shortfall.Of(w.State(), w.group(), w.now)
	if !isHeld {
		return ""
	}
	return found.Need + ": " + found.Limits + "; " + found.Remedy
}

var (
	target     = fsm.Policy{Name: "p", Type: fsm.PolicyTarget, Metric: "requests", Target: 10}
	predictive = fsm.Policy{Name: "p", Type: fsm.PolicyPredictive, Metric: "requests", Target: 10}
	step       = fsm.Policy{Name: "p", Metric: "requests", Operator: fsm.Greater, Threshold: 10, Direction: fsm.Up, Adjustment: 1, EvaluationPeriods: 2}
	floor      = fsm.Policy{Name: "p", Type: fsm.PolicySchedule, Schedule: &fsm.Schedule{Cron: "0 11 * * *", Duration: fsm.Duration(5 * time.Hour), Floor: 20}}
	fallback   = fsm.Policy{Name: "p", Type: fsm.PolicyTarget, Metric: "jobs", Target: 10, Fallback: &fsm.Fallback{Size: 20, After: fsm.Duration(30 * time.Second)}}

	onLoad    = []fsm.Policy{target, predictive, step}
	everyType = []fsm.Policy{target, predictive, step, floor, fallback}
)

func suspend(group, policy string) func(*world, fsm.Policy) {
	return func(w *world, _ fsm.Policy) {
		w.Must(fsm.SuspendScaling{Group: group, Policy: policy, Reason: "a test"})
	}
}

func setting(change func(*fsm.Group)) func(*world, fsm.Policy) {
	return func(w *world, _ fsm.Policy) { w.update(change) }
}

// scenes holds a group by each limit, under each type of policy to which the limit applies.
var scenes = []struct {
	limit    string
	policies []fsm.Policy
	impose   func(*world, fsm.Policy)
	remedy   string
}{
	{"suspension", everyType, suspend("web", ""), "paceline autoscaler resume web"},
	{"suspension", everyType, suspend("web", "p"), "paceline autoscaler resume web p"},
	{"suspension", everyType, suspend("", ""), "paceline autoscaler resume --all"},
	{"suspension", everyType, func(w *world, _ fsm.Policy) {
		w.update(func(g *fsm.Group) { g.Service = &fsm.Service{} })
		w.Must(fsm.StartMaintenance{Group: "web"})
	}, "paceline group maintenance web --off"},
	{"disabled", onLoad, func(w *world, p fsm.Policy) {
		p.Mode = fsm.ModeOff
		w.put(p)
	}, "paceline policy update web p --mode on"},
	{"disabled", onLoad, func(w *world, p fsm.Policy) {
		p.Mode = fsm.ModeShadow
		w.put(p)
	}, "is in shadow mode; turn it on: paceline policy update web p --mode on"},
	{"maxSize", everyType, setting(func(g *fsm.Group) { g.MaxSize = 3 }), "paceline group update web --max "},
	{"maxHourlyCost", everyType, setting(func(g *fsm.Group) { g.Scaling.MaxHourlyCost = 0.3 }), "paceline group update web --max-hourly-cost "},
	{"ceiling", append(onLoad, fallback), func(w *world, _ fsm.Policy) {
		w.put(fsm.Policy{Name: "night", Type: fsm.PolicySchedule, Schedule: &fsm.Schedule{Cron: "0 11 * * *", Duration: fsm.Duration(5 * time.Hour), Ceiling: new(3)}})
	}, "paceline policy update web night --ceiling "},
	{"window", onLoad, setting(func(g *fsm.Group) { g.Scaling.Grow.Window = new(fsm.Duration(time.Hour)) }), "paceline group update web --grow-window 0"},
	{"cooldown", onLoad, func(w *world, _ fsm.Policy) {
		w.update(func(g *fsm.Group) { g.Scaling.Grow.Cooldown = new(fsm.Duration(time.Hour)) })
		w.load = 25
		w.run()
		w.load = 200
	}, "paceline group update web --grow-cooldown 0"},
	{"rate", onLoad, setting(func(g *fsm.Group) { g.Scaling.Grow.Rate = 1 }), "paceline group update web --grow-rate 0"},
	{"cooldown", []fsm.Policy{step}, func(w *world, p fsm.Policy) {
		p.Cooldown = fsm.Duration(time.Hour)
		w.put(p)
	}, "paceline policy update web p --cooldown 10s"},
	{"shards", onLoad, func(w *world, _ fsm.Policy) { w.shards = fsm.RoutedShards{Keyspace: "rooms", Count: 3} }, "paceline keyspace reshard rooms --shards 6"},
	{"hotShard", onLoad, func(w *world, _ fsm.Policy) {
		w.shards = fsm.RoutedShards{Keyspace: "rooms", Count: 16, Share: 0.99}
	}, "paceline keyspace update rooms --placement load"},
	{"frozenShards", onLoad, func(w *world, _ fsm.Policy) {
		w.shards = fsm.RoutedShards{Keyspace: "rooms", Count: 16, FrozenOwners: 1}
	}, "paceline keyspace update rooms --frozen=false"},
	{"stickySessions", onLoad, func(w *world, _ fsm.Policy) { w.loaded = 1 }, "--sessions shared"},
}

// neverBelowNeed lists the limits that only raise a size, or hold back a scale-in.
var neverBelowNeed = []string{
	"learnedCapacity", "overload", "trial", "floor", "minSize", "wokenAt", "connections", "missingData", "history", "breach", "zeroMetric", "endedPeriod",
	"trialUndone", // it returns to what the policies need, and trial_undone reports it
}

// declaredLimits reads the names of the autoscaler's limits from the sources.
func declaredLimits(t *testing.T) (names []string) {
	constant := regexp.MustCompile(`(?m)^\s*(?:const )?[lL]imit[A-Z]\w*\s*= "(\w+)"`)
	for _, pattern := range []string{"internal/text/phrase/*.go", "scaling/policy/*.go", "fsm/autoscale_*.go"} {
		files, _ := filepath.Glob("../../../" + pattern)
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, match := range constant.FindAllSubmatch(text, -1) {
				names = append(names, string(match[1]))
			}
		}
	}
	return names
}

func TestEveryLimitHasARemedy(t *testing.T) {
	declared := declaredLimits(t)
	if !slices.Contains(declared, "maxSize") || !slices.Contains(declared, fsm.LimitHotShard) {
		t.Fatalf("the limits have moved; found only %v", declared)
	}
	for _, name := range declared {
		if !slices.Contains(shortfall.LimitNames(), name) && !slices.Contains(neverBelowNeed, name) {
			t.Errorf("limit %s has no remedy: add it to the table in limits.go, or to neverBelowNeed", name)
		}
	}

	hasScene := map[string]bool{}
	for _, scene := range scenes {
		hasScene[scene.limit] = true
		for _, p := range scene.policies {
			w := newWorld(p)
			scene.impose(w, p)
			if got := w.run(); !strings.HasPrefix(got, "policy p needs ") || !strings.Contains(got, scene.remedy) {
				t.Errorf("%s under %q: got %q, want the need and %q", scene.limit, policy.Rule(&p), got, scene.remedy)
			}
		}
	}
	for _, name := range shortfall.LimitNames() {
		if !hasScene[name] {
			t.Errorf("limit %s has no scene", name)
		}
	}
}

func TestALimitAboveTheNeedHoldsNothing(t *testing.T) {
	for _, scene := range scenes {
		for _, p := range scene.policies {
			if p.Schedule != nil || p.Fallback != nil {
				continue
			}

			w := newWorld(p)
			scene.impose(w, p)
			w.load = 9.9 // one instance can do that, if without headroom
			if got := w.run(); got != "" {
				t.Errorf("%s under %q: %s", scene.limit, policy.Rule(&p), got)
			}
		}
	}
}

func TestPinnedLoadNeedsNoHigherMaximum(t *testing.T) {
	for _, p := range onLoad {
		w := newWorld(p)
		w.update(func(g *fsm.Group) { g.MaxSize = 2 })
		w.loaded, w.waiting = 1, 15
		if got := w.run(); !strings.Contains(got, "sticky sessions keep its load on 1 of 2 instances") || strings.Contains(got, "--max") {
			t.Errorf("%s: %s", policy.Rule(&p), got)
		}
	}
}

func TestAGroupThatMayGrowIsNotHeld(t *testing.T) {
	for _, p := range everyType {
		if got := newWorld(p).run(); got != "" {
			t.Errorf("%s: %s", policy.Rule(&p), got)
		}
	}
}

func TestOneRemedyLiftsAllLimits(t *testing.T) {
	w := newWorld(target)
	w.update(func(g *fsm.Group) { g.MaxSize, g.Scaling.MaxHourlyCost = 5, 0.8 })
	w.Must(fsm.SuspendScaling{Group: "web", Reason: "a test"})

	want := "policy p needs 20: its autoscaling is suspended, and its maximum is 5 instances, and its hourly cost limit of 0.8 pays for 8 instances; " +
		"end the suspension: paceline autoscaler resume web; raise the maximum: paceline group update web --max 22; " +
		"raise the cost limit: paceline group update web --max-hourly-cost 2.2"
	if got := w.run(); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}

	w.Must(fsm.ResumeScaling{Group: "web"})
	w.update(func(g *fsm.Group) { g.MaxSize, g.Scaling.MaxHourlyCost = 22, 2.2 })
	if got := w.run(); got != "" || w.group().Desired != 22 {
		t.Errorf("at size %d: %s", w.group().Desired, got)
	}
}

// The remedy for a cooldown would lengthen this one.
func TestAShortCooldownHoldsNothing(t *testing.T) {
	quick := step
	quick.Cooldown, quick.EvaluationPeriods = fsm.Duration(8*time.Second), 1

	w := newWorld(quick)
	got := w.run()
	if m, _ := w.State().Memories.Get("web"); got != "" || m.Last.Finding("p").Verdict != fsm.VerdictCooldown {
		t.Errorf("got %q at the verdict %s", got, m.Last.Finding("p").Verdict)
	}
}

func TestAPolicyThatIsOffOrInShadowBesideAnotherHasNoNeed(t *testing.T) {
	off, shadow, other := target, target, target
	off.Mode, shadow.Mode = fsm.ModeOff, fsm.ModeShadow
	other.Name, other.Target = "other", 150

	for _, policies := range [][]fsm.Policy{{off, other}, {shadow, other}} {
		if got := newWorld(policies...).run(); got != "" {
			t.Errorf("in mode %s: %s", policies[0].Mode, got)
		}
	}
}

func TestAnOverloadThatNoPolicySeesIsANeed(t *testing.T) {
	blind := target
	blind.Target = 1000
	w := newWorld(blind)
	w.update(func(g *fsm.Group) { g.MinSize, g.MaxSize = 2, 2 })
	w.waiting = 50

	want := "its requests need more: it is at its maximum of 2 instances; raise the maximum: paceline group update web --max 4"
	if got := w.run(); got != want {
		t.Errorf("got %q", got)
	}
}

func TestAnOldEvaluationProvesNothing(t *testing.T) {
	w := newWorld(target)
	w.update(func(g *fsm.Group) { g.MaxSize = 3 })
	w.run()

	if found, isHeld := shortfall.Of(w.State(), w.group(), w.now.Add(time.Minute)); isHeld {
		t.Errorf("got %+v", found)
	}
}

package scaling_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/internal/outage"
)

// How the instances of a version behave.
const (
	good         = "good"
	exits        = "exits"
	neverHealthy = "never healthy"
	diesLate     = "dies late"
	fallsIll     = "falls ill"
	wrong        = "answers wrongly"
	slow         = "answers slowly"
)

// world plays the reconciler and the nodes of group web, second by second.
type world struct {
	*scene
	writeChecks
	now                           time.Time
	behaves                       map[int]string    // by version
	port                          int               // of the next version
	image                         string            // of the next version; "" for a process
	mounts                        []fsm.VolumeMount // of the next version
	check                         *fsm.HealthCheck  // of the next version
	trafficCheck                  *fsm.HealthCheck  // of the next version
	links                         []fsm.Link        // of the next version
	fullDisk                      string            // a node that can start nothing, and says so
	crashing                      string            // a node on which every new instance exits
	hanging                       string            // a node on which nothing ends
	silent                        string            // a node that does not answer
	dbDown, noTraffic, coldStarts bool
	evidence                      scaling.Evidence
	// proxies judge plain deploys; nil for none.
	proxies *proxies
	// problems are what a status reports of the group, and hasPool says that a node is on its way.
	problems                []scaling.Problem
	awaitsProblems, hasPool bool
	// unresponsive are the nodes that the leader finds silent, for the outages that tracker follows.
	unresponsive []string
	tracker      outage.Tracker
	// hasService gives the group one, even if it has no stages.
	hasService bool
	// startTime is how long an instance takes to start.
	startTime time.Duration
	// fewest and most are the numbers of healthy and of active instances since the last deploy.
	fewest, most int

	// isFull says that the group does not fit its fleet, so that maxUnavailable counts from the base size.
	isFull bool
}

// newWorld returns a group at its maximum size whose first version has succeeded.
func newWorld(t *testing.T, size int, u fsm.Update, prepare ...func(*world)) *world {
	tier.SkipWithRaceDetector(t) // a world calls only the pure planner
	w := &world{scene: newScene(t), behaves: map[int]string{}}
	w.now = w.State().Time()
	w.Clock = func() time.Time { return w.now }
	for _, f := range prepare {
		f(w)
	}
	g := group("web", size, 0, max(size, 1))
	if g.Group.Update = u; u.UsesStages() || w.hasService {
		g.Group.Service = &fsm.Service{}
	}
	w.must(t, w.version(good), g)
	w.until(fsm.RolloutSucceeded)
	return w
}

func (w *world) version(behaviour string) fsm.PutTemplate {
	last, _ := w.State().Templates.Get("app")
	w.behaves[last.Version+1] = behaviour
	c := template("app", 0.1)
	c.Template.Args, c.Template.Networking = []string{strconv.Itoa(last.Version + 1)}, &fsm.Networking{Port: w.port}
	c.Template.Volumes = w.mounts
	c.Template.HealthCheck = w.check
	c.Template.TrafficCheck = w.trafficCheck
	c.Template.Links = w.links
	if w.image != "" {
		c.Template.Driver, c.Template.Image = fsm.DriverDocker, w.image
	}
	return c
}

func (w *world) group() fsm.Group      { g, _ := w.State().Groups.Get("web"); return *g }
func (w *world) rollout() *fsm.Rollout { return w.State().LastRollout("web") }

func (w *world) change(f func(*fsm.Group)) {
	g := w.group()
	f(&g)
	w.must(w.t, fsm.PutGroup{Group: g})
}

func (w *world) deploy(behaviour string) {
	w.must(w.t, w.version(behaviour))
	w.change(func(g *fsm.Group) { g.Version = 0 })
	_, w.most, w.fewest = tally(w.State(), "web")
}

// tick lets a second pass. It checks the bounds that hold for every plan.
func (w *world) tick() {
	w.t.Helper()
	w.now = w.now.Add(time.Second)
	for _, i := range w.in(fsm.Planned, fsm.Starting, fsm.Running, fsm.Draining) {
		if r := w.next(i); (r.State != i.State || r.Health != i.Health) && !w.State().IsOnDownNode(i) {
			n, _ := w.State().Nodes.Get(i.Node)
			w.must(w.t, fsm.ReportInstances{Node: i.Node, NodeIncarnation: n.Incarnation, Reports: []fsm.InstanceReport{r}})
		}
	}
	w.attendWrites(w.t, w.cluster, "web")
	before := w.carrying()
	main, served := w.servingInMainPool(), w.servedNodes()
	planner := scaling.Planner{Term: fsmtest.Term, NewID: w.id, Evidence: w.measure(), Findings: w.findings()}
	planner.Problems = map[string][]scaling.Problem{"web": w.problems}
	planner.AwaitsProblems = w.awaitsProblems
	planner.ExpectsNode = func(*fsm.State, string) bool { return w.hasPool }
	planner.ObserveOutages(&w.tracker, w.State(), w.now, w.unresponsive)
	p := planner.Plan(w.State(), w.now)
	w.must(w.t, p.Commands()...)
	g := w.group()
	g.Update = w.State().StrategyOf(&g)
	_, active, healthy := tally(w.State(), "web")
	w.checkWatch()
	if left := w.servedNodes(); left < served-g.Strategy().MaxUnavailable && !w.mayDropBadVersion() {
		w.t.Fatalf("a plan has left %d of %d nodes with a healthy instance: %+v", left, served, p.Commands())
	}
	size := g.Desired
	if w.isFull {
		size = w.rollout().BaseSize
	}
	if !g.EveryNode && w.carrying() < min(before, size-g.Update.MaxUnavailable) && !w.mayDropBadVersion() {
		w.t.Fatalf("a plan has left %d of %d healthy: %+v", healthy, g.Desired, p.Commands())
	}
	if now := w.split(); !now.IsZero() && w.servingInMainPool() < min(main, g.Desired) && w.rollout().State != fsm.RolloutRollingBack {
		w.t.Fatalf("a plan has left too few instances where the traffic goes: %+v", p.Commands())
	}
	w.fewest, w.most = min(w.fewest, healthy), max(w.most, active)
}

// servingInMainPool counts the healthy instances of the main pool. It leaves out the old instance that joins the pool
// for a comparison after a blue/green switch, because that instance leaves again whatever the size of the pool.
func (w *world) servingInMainPool() int {
	split := w.split()
	return len(slices.DeleteFunc(w.pool(split.Main()), func(i *fsm.Instance) bool { return i.ID == split.Control }))
}

// next is what the node of an instance reports now.
func (w *world) next(i *fsm.Instance) fsm.InstanceReport {
	r := fsm.InstanceReport{ID: i.ID, State: fsm.Running, Health: fsm.Healthy, Address: i.Node + ":80"}
	failed := fsm.InstanceReport{ID: i.ID, State: fsm.Failed, Reason: "exit status 3"}
	switch age, is := w.now.Sub(i.Since), w.behaves[i.Version]; {
	case i.State == fsm.Planned, i.State == fsm.Starting && age < w.startTime:
		r.State, r.Health = fsm.Starting, ""
	case i.State == fsm.Draining && i.Node == w.hanging:
		r.State, r.Health = i.State, i.Health
	case i.State == fsm.Draining:
		r.State, r.Health = fsm.Stopped, ""
	case i.State == fsm.Starting && i.Node == w.fullDisk:
		failed.Reason, failed.NodeFault = "no space left", true
		return failed
	case is == exits, i.State == fsm.Starting && i.Node == w.crashing, is == diesLate && age > 5*time.Second:
		return failed
	case is == leaks && age > time.Minute:
		failed.Reason = outOfMemory
		return failed
	case i.Health == fsm.Unknown && (is == neverHealthy || w.dbDown):
		if r.Health = fsm.Unknown; age > 6*time.Second {
			return failed
		}
	case w.dbDown, is == fallsIll && age > 5*time.Second:
		r.Health, r.Reason = fsm.Unhealthy, "no database"
	}
	return r
}

func (w *world) run(d time.Duration) {
	w.t.Helper()
	for range d / time.Second {
		w.tick()
	}
}

// until waits for a state of the newest rollout, and returns how long that took.
func (w *world) until(state fsm.RolloutState) (took time.Duration) {
	w.t.Helper()
	for ; w.rollout().State != state; took += time.Second {
		if w.tick(); took > 15*time.Minute {
			w.t.Fatalf("the rollout is not %s: %+v\n%s", state, w.rollout(), w.explain(0))
		}
	}
	return took
}

// serving checks how many instances of which version serve.
func (w *world) serving(want map[int]int) {
	w.t.Helper()
	got := map[int]int{}
	for _, i := range w.in(fsm.Running) {
		if i.Serves() {
			got[i.Version]++
		}
	}
	for version, n := range want {
		if n == 0 {
			delete(want, version)
		}
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.t.Errorf("by version, %v serve, want %v: %+v\n%s", got, want, w.rollout(), w.explain(0))
	}
}

func (w *world) says(text string) {
	w.t.Helper()
	if got := w.rollout().Outcome; !strings.Contains(got, text) {
		w.t.Errorf("the outcome is %q, want %q in it", got, text)
	}
}

// setNode lets a node die or come back, unless it has done so.
func (w *world) setNode(name string, up bool) {
	switch n, _ := w.State().Nodes.Get(name); {
	case up && n.State == fsm.NodeStateDown:
		c := node(name, n.Zone, 16)
		c.Node.Incarnation = n.Incarnation + 1
		w.must(w.t, c)
	case !up && n.State != fsm.NodeStateDown:
		w.must(w.t, fsm.NodeDown{Node: name, Incarnation: n.Incarnation, Term: fsmtest.Term})
	}
}

func (s *scene) explain(after time.Duration) string {
	s.t.Helper()
	e, err := scaling.Explain(s.State(), "web", s.State().Time().Add(after), scaling.Limits{}, nil)
	must(s.t, err)
	return e.Sentence
}

// TestRandomRollouts mixes everything that users and faults can do. In the end the group has
// its size, of one good version.
func TestRandomRollouts(t *testing.T) {
	for seed := range tier.Seeds(3, 10, 20_000) {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(uint64(seed), 14))
			u := []fsm.Update{{}, {}, {MaxUnavailable: 1}, {MaxSurge: new(0), MaxUnavailable: 2}, {MaxSurge: new(12)}, canarySteps, blueGreen, bothStages}[seed%8]
			w := newWorld(t, 12, u)
			if seed%8 == 1 { // its bakes overlap
				w = newWorld(t, 12, u, served, judged)
			}
			for range 40 {
				w.disturb(rng)
				w.run(time.Duration(rng.IntN(15)) * time.Second)
			}
			w.dbDown, w.fullDisk = false, ""
			w.setNode("n1", true)
			w.setNode("n2", true)
			_, _ = w.Propose(t.Context(), fsm.ResumeRollout{Group: "web"})
			for range 900 {
				w.tick()
				if _, active, healthy := tally(w.State(), "web"); w.rollout().State.Terminal() && active == healthy && healthy == w.group().Desired {
					break
				}
			}
			g := w.group()
			if w.serving(map[int]int{g.Version: g.Desired}); w.behaves[g.Version] != good || !w.rollout().State.Terminal() {
				t.Errorf("it ends with a version that %s: %+v", w.behaves[g.Version], w.rollout())
			}
		})
	}
}

func (w *world) disturb(rng *rand.Rand) {
	name := []string{"n1", "n2"}[rng.IntN(2)]
	switch rng.IntN(7) {
	case 0, 1:
		w.deploy([]string{good, good, good, exits, neverHealthy, diesLate, fallsIll}[rng.IntN(7)])
	case 2:
		w.must(w.t, fsm.SetDesired{Group: "web", To: []int{0, 1, 2, 3, 6, 12}[rng.IntN(6)]})
	case 3:
		w.setNode(name, rng.IntN(3) > 0)
	case 4:
		w.fullDisk = []string{name, ""}[rng.IntN(2)]
	case 5:
		w.dbDown = rng.IntN(4) == 0
	case 6: // some of these are refused
		verbs := []fsm.Command{fsm.RollBackGroup{Group: "web"}, fsm.RestartGroup{Group: "web"}, fsm.PauseRollout{Group: "web"}, fsm.ResumeRollout{Group: "web"}, fsm.PromoteRollout{Group: "web"}}
		_, _ = w.Propose(w.t.Context(), verbs[rng.IntN(len(verbs))])
	}
}

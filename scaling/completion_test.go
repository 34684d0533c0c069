package scaling_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling"
)

// More ways in which the instances of a version behave.
const (
	completes = "completes"
	// failsCheck runs, and asks for a waiver of its check.
	failsCheck = "fails its check"
)

// service is a group of a Compose project, with a template of the same name.
type service struct {
	name, behaves string
	after         []fsm.Dependency
	volume        string
	isTask        bool
	change        func(*fsm.Group)
}

// project plays the reconciler and the nodes of several groups that may complete, second by second.
type project struct {
	*scene
	now time.Time
	// started lists the instances and runs in the order of their starts, as in "seed:1".
	started []string
	// fetchError is why nodes cannot fetch new programs for groups with volumes; if isFetching, they are still trying.
	fetchError string
	isFetching bool
}

func newProject(t *testing.T, services ...service) *project {
	p := &project{scene: newScene(t, fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))} // plans need a key

	for _, name := range []string{"p1", "p2"} { // for the members of a project
		private := node(name, name, 16)
		private.Node.PrivateInstances = new(true)
		p.must(t, private)
	}

	p.now = p.State().Time()
	p.Clock = func() time.Time { return p.now }
	p.apply(services...)
	p.run(time.Minute)
	return p
}

// apply writes services, and returns the consequences in the plan, each after its group's name.
func (p *project) apply(services ...service) string {
	p.t.Helper()
	var c fsm.ApplyDescriptions
	for _, s := range services {
		t := template(s.name, 0.1)
		t.Template.UserData = s.behaves
		g := fsm.Group{Name: s.name, Template: s.name, MinSize: 1, MaxSize: 1, StartAfter: s.after, MayComplete: true, DockerChecks: &fsm.DockerChecks{}}
		if s.volume != "" {
			t.Template.Volumes = []fsm.VolumeMount{{Name: s.volume}}
		}
		if s.isTask {
			t.Template.RunFirst = &fsm.RunSpec{OwnCommand: true}
			g.MinSize, g.MaxSize = 0, 0
		}
		if s.change != nil {
			s.change(&g)
		}
		c.Templates = append(c.Templates, t)
		c.Groups = append(c.Groups, fsm.PutGroup{Group: g, KeepDesired: true, ChangeVolumes: true})
	}

	result, err := p.Propose(p.t.Context(), c)
	must(p.t, err)

	var said strings.Builder
	for _, i := range result.Value.(*fsm.Plan).Items {
		fmt.Fprintf(&said, "%s %s %d: %s\n", i.Name, i.Result, i.Rollout, strings.Join(i.Consequences, "; "))
	}
	return said.String()
}

func (p *project) run(d time.Duration) {
	p.t.Helper()
	for range d / time.Second {
		p.now = p.now.Add(time.Second)
		p.playVolumes()
		p.playRuns()
		for _, i := range p.State().Instances.All() {
			p.playInstance(i)
		}
		p.must(p.t, scaling.Planner{Term: fsmtest.Term, NewID: p.id}.Plan(p.State(), p.now).Commands()...)
	}
}

func (p *project) behaviourOf(r fsm.Release) string {
	t, err := p.State().TemplateAt(r.Template, r.Version)
	must(p.t, err)
	return t.UserData
}

func (p *project) playInstance(i *fsm.Instance) {
	r := fsm.InstanceReport{ID: i.ID, State: fsm.Running, Health: fsm.Healthy}
	switch {
	case i.State.Terminal(), i.State == fsm.Running && i.Health != fsm.Unknown:
		return
	case i.State == fsm.Planned:
		r.State, r.Health = fsm.Starting, ""
		p.started = append(p.started, fmt.Sprintf("%s:%d", i.Group, i.Version))
	case i.State == fsm.Draining:
		r.State, r.Health = fsm.Stopped, ""
	case strings.HasPrefix(p.behaviourOf(i.Release()), completes):
		r = fsm.InstanceReport{ID: i.ID, State: fsm.Failed, Reason: "exit status 0", Completed: true}
	case p.behaviourOf(i.Release()) == exits:
		r = fsm.InstanceReport{ID: i.ID, State: fsm.Failed, Reason: "exit status 3"}
	case strings.HasPrefix(p.behaviourOf(i.Release()), failsCheck):
		r.HealthReason = fsm.HealthWaived
	}
	p.must(p.t, fsm.ReportInstances{Node: i.Node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{r}})
}

func (p *project) playRuns() {
	for _, r := range p.State().Runs.All() {
		if r.State.Terminal() || r.Node == "" {
			continue
		}

		p.started = append(p.started, fmt.Sprintf("%s:%d", r.Group, r.Release.Version))
		if p.behaviourOf(r.Release) == exits {
			p.endRun(r.Group, exited(1))
		} else {
			p.endRun(r.Group, exited(0))
		}
	}
}

func (p *project) playVolumes() {
	for name, vs := range p.State().VolumeSets.All() {
		for _, v := range vs.Volumes {
			if v.State == fsm.VolumeCreating {
				p.must(p.t, fsm.ReportVolumes{Node: vs.Node, NodeIncarnation: 1, Reports: []fsm.VolumeReport{{Group: name, ID: v.ID, Generation: v.Generation}}})
			}
		}

		outcome := fsm.VolumePreparation{Release: p.group(name).Release(), Error: p.fetchError}
		if vs.Node != "" && vs.Prepared != outcome && !p.isFetching {
			p.must(p.t, fsm.ReportPrepared{Node: vs.Node, NodeIncarnation: 1, Group: name, VolumePreparation: outcome})
		}
	}
}

func (p *project) group(name string) *fsm.Group {
	g, _ := p.State().Groups.Get(name)
	return g
}

// wantStarts lets some time pass, and checks what has started since the last call.
func (p *project) wantStarts(d time.Duration, want string) {
	p.t.Helper()
	p.run(d)
	if got := strings.Join(p.started, " "); got != want {
		p.t.Fatalf("%q have started, want %q", got, want)
	}
	p.started = nil
}

func (p *project) wantRollout(group string, state fsm.RolloutState, outcome string) {
	p.t.Helper()
	if r := p.State().LastRollout(group); r.State != state || !strings.Contains(r.Outcome, outcome) {
		p.t.Fatalf("the rollout of %s is %s (%s), want %s (%s)", group, r.State, r.Outcome, state, outcome)
	}
}

func (p *project) wantSentence(group, want string) {
	p.t.Helper()
	e, err := scaling.Explain(p.State(), group, p.now, scaling.Limits{}, nil)
	if err != nil || e.Sentence != want {
		p.t.Errorf("group %s is explained as %q, want %q (%v)", group, e.Sentence, want, err)
	}
}

// finish lets the first running instance of a group exit with status 0.
func (p *project) finish(group string) {
	i := p.current(p.group(group))
	p.must(p.t, fsm.ReportInstances{Node: i.Node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: i.ID, State: fsm.Failed, Completed: true}}})
}

func sized(low, high int) func(*fsm.Group) {
	return func(g *fsm.Group) { g.MinSize, g.MaxSize = low, high }
}

func TestASeederRunsOnce(t *testing.T) {
	db, seed := service{name: "db"}, service{name: "seed", behaves: completes, after: after("db", "")}
	p := newProject(t, db, seed, service{name: "web", after: after("seed", fsm.UntilCompleted)}, service{name: "worker", after: after("seed", "")})
	slices.Sort(p.started[2:])
	p.wantStarts(0, "db:1 seed:1 web:1 worker:1")
	p.wantRollout("seed", fsm.RolloutSucceeded, fsm.RanToCompletion)
	p.wantSentence("seed", "completed")

	// Its row stays for the logs, but the count does not depend on that.
	p.now = p.now.Add(1000 * time.Hour)
	p.run(time.Second)
	var rows []string
	for id := range p.State().InstancesOf("seed") {
		rows = append(rows, id)
	}
	p.want("rows of the seeder", len(rows), 1)
	p.must(t, fsm.ForgetInstances{Instances: rows})
	p.apply(db, seed)
	p.wantStarts(time.Minute, "")

	// Neither does a stop and a start repeat it.
	stopped := seed
	stopped.change = sized(0, 0)
	p.apply(stopped)
	if said := p.apply(seed); strings.Contains(said, "starts") {
		t.Errorf("the plan of the start says:\n%s", said)
	}
	p.wantStarts(time.Minute, "")

	// A new version that waits, and then fails, does not bring the old one back.
	db.behaves, seed.behaves = "2", exits
	p.apply(db, seed)
	p.must(t, fsm.PauseRollout{Group: "db"})
	p.wantStarts(time.Minute, "")
	p.must(t, fsm.ResumeRollout{Group: "db"})
	p.wantStarts(2*time.Minute, "db:2 seed:2 seed:2 seed:2")
	p.wantRollout("seed", fsm.RolloutRolledBack, "launches failed")

	seed.behaves = completes + " too"
	p.apply(seed)
	p.wantStarts(time.Minute, "seed:3")
	p.must(t, fsm.RestartGroup{Group: "seed"})
	p.wantStarts(time.Minute, "seed:3")
	p.must(t, fsm.RollBackGroup{Group: "seed"})
	p.wantStarts(time.Minute, "seed:1")

	seed.change = func(g *fsm.Group) { g.MayComplete, g.Version = false, 1 }
	if said := p.apply(seed); !strings.Contains(said, "starts 1 instance") {
		t.Errorf("without mayComplete, the plan says:\n%s", said)
	}
}

func TestReplicasCompleteOneByOne(t *testing.T) {
	p := newProject(t, service{name: "worker", change: sized(3, 3)})
	p.started = nil

	p.finish("worker")
	p.wantStarts(time.Minute, "")
	p.wantSentence("worker", "2 of 3 running; 1 completed")

	p.report(fsm.Failed, "", "exit status 1", p.current(p.group("worker")))
	p.wantStarts(time.Minute, "worker:1")

	p.finish("worker")
	p.finish("worker")
	p.wantStarts(time.Minute, "")
	p.wantSentence("worker", "completed")
}

func TestExitsThatAreNotFinal(t *testing.T) {
	for name, change := range map[string]func(*fsm.Group){
		"without mayComplete": func(g *fsm.Group) { g.MayComplete = false },
		"a group that scales": sized(1, 2),
		"a member of a set":   func(g *fsm.Group) { g.Project, g.Set = "shop", "pg" },
	} {
		t.Run(name, func(t *testing.T) {
			p := newProject(t, service{name: "shop-db", change: change})
			p.finish("shop-db")
			p.wantStarts(time.Minute, "shop-db:1 shop-db:1")
		})
	}
}

func TestASiteWhoseNewVersionExitsIsRolledBack(t *testing.T) {
	site := service{name: "site", change: func(g *fsm.Group) { g.Service = &fsm.Service{} }}
	p := newProject(t, site)

	site.behaves = completes
	p.apply(site)
	p.wantStarts(2*time.Minute, "site:1 site:2 site:2 site:2")
	p.wantRollout("site", fsm.RolloutRolledBack, "exit status 0")
}

func TestOneCompletedReplicaKeepsTheRollback(t *testing.T) {
	for _, behaves := range []string{completes, failsCheck} {
		t.Run(behaves, func(t *testing.T) {
			site := service{name: "site", change: func(g *fsm.Group) {
				g.Service, g.MinSize, g.MaxSize = &fsm.Service{}, 2, 2
				g.Update = fsm.Update{MaxSurge: new(0), MaxUnavailable: 2}
			}}
			p := newProject(t, site)
			p.finish("site")

			site.behaves = behaves
			p.apply(site)
			p.run(10 * time.Minute)
			p.wantRollout("site", fsm.RolloutRolledBack, "launches failed")
		})
	}
}

func TestARollbackStartsAServerThatHadCompleted(t *testing.T) {
	db := service{name: "db"}
	p := newProject(t, db)
	p.finish("db")

	db.behaves = "2"
	p.apply(db)
	p.wantStarts(2*time.Minute, "db:1 db:2")
	p.wantRollout("db", fsm.RolloutSucceeded, "")

	p.must(t, fsm.RollBackGroup{Group: "db"})
	p.wantStarts(time.Minute, "db:1")
}

func TestANewSecretRepeatsNothing(t *testing.T) {
	p := newProject(t, service{name: "other"})
	setSecret := func(value string) { p.must(t, fsm.PutSecret{Secret: "key", Key: "k", Sealed: []byte(value)}) }
	p.must(t, fsm.CloseCluster{Key: make([]byte, 32), DataKey: "k"})
	setSecret("1")

	seed := template("seed", 0.1)
	seed.Template.UserData, seed.Template.Secrets = completes, map[string]fsm.SecretUse{"KEY": {Secret: "key"}}
	p.must(t, seed, fsm.PutGroup{Group: fsm.Group{Name: "seed", Template: "seed", MinSize: 1, MaxSize: 1, Desired: 1, MayComplete: true}})
	p.wantStarts(time.Minute, "other:1 seed:1")

	setSecret("2")
	p.wantStarts(time.Minute, "")
}

func TestAnEmptyVolumeIsFilledAgain(t *testing.T) {
	tier.Require(t, tier.CI)
	// The steps of an apply are sorted by name, so the seeder comes before its database or after it.
	for _, name := range []string{"a-seed", "z-seed"} {
		for _, isTask := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", isTask), func(t *testing.T) {
				db := service{name: "db", volume: "old"}
				app := service{name: "app2", after: after("db", "")}
				seed := service{name: name, behaves: completes, isTask: isTask, after: after("app2", "")}
				other := service{name: "other", behaves: completes}
				p := newProject(t, db, app, seed, other)
				p.started = nil

				db.behaves = "2"
				p.apply(db, app, seed, other)
				p.wantStarts(time.Minute, "db:2")

				db.volume, p.isFetching = "new", true
				if said := p.apply(db, app, seed, other); !strings.Contains(said, name+" changed 2: runs again, because volume db/new starts empty") {
					t.Errorf("the plan says:\n%s", said)
				}

				// The old database serves while its node fetches the new version, and also once that has failed.
				p.wantStarts(time.Minute, "")
				p.isFetching, p.fetchError = false, "no such image"
				p.wantStarts(15*time.Minute, "")
				p.wantRollout("db", fsm.RolloutFailed, "no such image")

				db.behaves, p.fetchError = "3", ""
				p.apply(db)
				p.wantStarts(time.Minute, "db:4 "+name+":1")

				db.volume = "third"
				if said := p.apply(db); !strings.Contains(said, "group "+name+" runs again, because volume db/third starts empty") {
					t.Errorf("the plan of the database alone says:\n%s", said)
				}
				p.wantStarts(time.Minute, "db:5 "+name+":1")
			})
		}
	}
}

func TestAnAbandonedVolumeIsFilledAgainUnlessItsSetHasData(t *testing.T) {
	for set, want := range map[string]string{"": "shop-db1:1 seed:1", "db": "shop-db1:1"} {
		member := func(g *fsm.Group) { g.Project, g.Set = "shop", set }
		p := newProject(t, service{name: "shop-db1", volume: "data", change: member}, service{name: "shop-db2", volume: "data", change: member},
			service{name: "seed", behaves: completes, after: after("shop-db1", "")})
		p.started = nil

		vs := p.State().AttachedVolumes("shop-db1")
		lost := fsm.VolumeReport{Group: vs.Group, ID: vs.Volumes[0].ID, Generation: 1, Problem: "it is gone"}
		p.must(t, fsm.ReportVolumes{Node: vs.Node, NodeIncarnation: 1, Reports: []fsm.VolumeReport{lost}})
		p.report(fsm.Failed, "", "exit status 1", p.current(p.group(vs.Group)))
		p.must(t, fsm.AbandonVolume{Group: vs.Group, Volume: "data"})
		p.wantStarts(time.Minute, want)
	}
}

func TestATaskRunsAgainOnARestart(t *testing.T) {
	task := service{name: "task", isTask: true}
	p := newProject(t, task)
	p.wantSentence("task", "completed")

	for range 30 {
		p.started = nil
		p.must(t, fsm.RestartGroup{Group: "task"})
		p.wantStarts(5*time.Second, "task:1")
	}
	p.wantRollout("task", fsm.RolloutSucceeded, fsm.RanToCompletion)
	if n := p.State().Runs.Len(); n > 20 {
		t.Errorf("%d of 31 runs are kept", n)
	}

	// Repeating the old version would release the groups that wait for the new one.
	task.behaves = exits
	p.apply(task)
	p.wantStarts(time.Minute, "task:2")
	p.must(t, fsm.RestartGroup{Group: "task"})
	p.wantStarts(time.Minute, "")
}

func TestAWaivedCheckKeepsTheRollback(t *testing.T) {
	stopsFirst := func(g *fsm.Group) { g.Update = fsm.Update{MaxSurge: new(0), MaxUnavailable: 1} }
	site, worker := service{name: "site", change: stopsFirst}, service{name: "worker", behaves: failsCheck, change: stopsFirst}
	p := newProject(t, site, worker, service{name: "late", after: after("worker", fsm.UntilHealthy)})
	p.wantRollout("worker", fsm.RolloutSucceeded, "")
	if slices.Contains(p.started, "late:1") {
		t.Error("a waived instance counts as healthy for a group that waits for it")
	}

	site.behaves, worker.behaves = failsCheck, failsCheck+" too"
	p.apply(site, worker)
	p.run(5 * time.Minute)
	p.wantRollout("worker", fsm.RolloutSucceeded, "")
	p.wantRollout("site", fsm.RolloutRolledBack, "launches failed")
}

package scaling_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

// part describes a group of one instance with an internal service, and its own template.
type part struct {
	name       string
	links      []string
	startAfter []fsm.Dependency
	runFirst   *fsm.RunSpec
	version    string
}

var migrate = &fsm.RunSpec{Command: []string{"/migrate"}}

// describe returns the apply of some parts. A part that runs its own command first is a job.
func describe(parts ...part) (c fsm.ApplyDescriptions) {
	for _, p := range parts {
		t := template(p.name, 1)
		t.Template.RunFirst, t.Template.UserData = p.runFirst, p.version
		for _, link := range p.links {
			t.Template.Links = append(t.Template.Links, fsm.Link{Group: link})
		}

		g := fsm.Group{Name: p.name, Template: p.name, StartAfter: p.startAfter}
		if p.runFirst == nil || !p.runFirst.OwnCommand {
			g.MinSize, g.MaxSize, g.Desired = 1, 1, 1
			g.Service = &fsm.Service{Internal: &fsm.InternalListener{}}
		}
		c.Templates, c.Groups = append(c.Templates, t), append(c.Groups, fsm.PutGroup{Group: g})
	}
	return c
}

func after(group, until string) []fsm.Dependency {
	return []fsm.Dependency{{Group: group, Until: until}}
}

func newProduct(t *testing.T, parts ...part) *scene {
	private := node("p1", "a", 16)
	private.Node.PrivateInstances = new(true)

	s := newScene(t, private, fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)})) // plans need a key
	s.must(t, describe(parts...))
	return s
}

// wantBegun makes a pass, and checks which groups have an instance of their version, and which a run with a node.
func (s *scene) wantBegun(wait time.Duration, want string) {
	s.t.Helper()
	s.step(wait)

	var begun []string
	for name, g := range s.State().Groups.All() {
		if s.current(g) != nil {
			begun = append(begun, name)
		}
		if runs := s.State().LivingRuns(name); len(runs) > 0 && runs[0].Node != "" {
			begun = append(begun, name+"/run")
		}
	}
	if got := strings.Join(begun, " "); got != want {
		s.t.Fatalf("%q have begun, want %q", got, want)
	}
}

func (s *scene) current(g *fsm.Group) *fsm.Instance {
	for _, i := range s.State().InstancesOf(g.Name) {
		if i.Release() == g.Release() && i.State.Active() {
			return i
		}
	}
	return nil
}

func (s *scene) bringUp(group string, health fsm.Health) {
	g, _ := s.State().Groups.Get(group)
	s.report(fsm.Starting, "", "", s.current(g))
	s.report(fsm.Running, health, "", s.current(g))
}

func (s *scene) endRun(group string, end fsm.InstanceReport) {
	r := s.State().LivingRuns(group)[0]
	end.ID = r.Instance
	s.must(s.t, fsm.ReportInstances{Node: r.Node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: r.Instance, State: fsm.Starting}, end}})
}

func exited(code int) fsm.InstanceReport {
	return fsm.InstanceReport{State: fsm.Stopped, ExitCode: &code}
}

func TestGroupsStartInOrder(t *testing.T) {
	job := part{name: "job", runFirst: &fsm.RunSpec{OwnCommand: true}, startAfter: after("db", "")}
	web := part{name: "web", startAfter: after("job", fsm.UntilCompleted)}
	s := newProduct(t, part{name: "db"}, part{name: "eager", startAfter: after("db", fsm.UntilStarted)}, job, web)
	s.wantBegun(0, "db")

	s.bringUp("db", fsm.Unknown)
	s.wantBegun(0, "db eager")
	s.wantBegun(time.Hour, "db eager")
	if r := s.State().LastRollout("job"); r.State != fsm.RolloutStalled || !strings.Contains(r.Outcome, "group db has no healthy instance") {
		t.Errorf("after an hour the rollout is %s: %s", r.State, r.Outcome)
	}

	s.bringUp("db", fsm.Healthy)
	s.wantBegun(0, "db eager job/run")
	s.endRun("job", exited(0))
	s.wantBegun(0, "db eager web")
	s.bringUp("web", fsm.Healthy)
	s.step(time.Minute)

	// A version whose job has failed does not start, although the job is back on a version that is done.
	job.version, web.version = "2", "2"
	s.must(t, describe(job, web))
	s.wantBegun(0, "db eager job/run")
	s.endRun("job", exited(1))
	s.step(0)
	s.step(0)
	s.wantBegun(0, "db eager")
	s.want("old instances", len(s.in(fsm.Running)), 1)

	job.version = "3"
	s.must(t, describe(job, web))
	s.wantBegun(0, "db eager job/run")
	s.endRun("job", exited(0))
	s.wantBegun(0, "db eager web")
	if r := s.State().LastRollout("job"); r.State != fsm.RolloutSucceeded {
		t.Errorf("the job's rollout is %s: %s", r.State, r.Outcome)
	}
}

func TestRepairsWaitForNoGroup(t *testing.T) {
	s := newProduct(t, part{name: "db"}, part{name: "web", startAfter: after("db", "")})
	s.step(0)
	s.bringUp("db", fsm.Healthy)
	s.step(0)
	s.bringUp("web", fsm.Healthy)

	s.bringUp("db", fsm.Unknown)
	s.report(fsm.Failed, "", "crashed", s.in(fsm.Running)...)
	s.wantBegun(time.Minute, "db web")
}

func TestMigrationWaitsForItsLinks(t *testing.T) {
	web := part{name: "web", runFirst: migrate, links: []string{"db"}}

	s := newProduct(t, part{name: "db"}, web)
	s.wantBegun(0, "db")
	if waiting := s.State().LastRollout("web").Waiting; !strings.Contains(waiting, "group db") {
		t.Errorf("the rollout waits for %q", waiting)
	}
	s.bringUp("db", fsm.Healthy)
	s.wantBegun(0, "db web/run")

	s = newProduct(t, part{name: "db"}, web)
	s.wantBegun(4*time.Minute, "db")
	s.wantBegun(5*time.Minute, "db web/run")
}

func TestMigrationSkipsLinksThatWaitForIt(t *testing.T) {
	web := part{name: "web", runFirst: migrate, links: []string{"worker", "web"}}
	newProduct(t, web, part{name: "worker", startAfter: after("web", "")}).wantBegun(0, "web/run")
	newProduct(t, web, part{name: "worker", startAfter: after("mail", "")}, part{name: "mail", startAfter: after("web", "")}).wantBegun(0, "web/run")
	newProduct(t, web, part{name: "worker", runFirst: migrate, links: []string{"web"}}).wantBegun(0, "web/run worker/run")
	newProduct(t, web, part{name: "worker", links: []string{"web"}}).wantBegun(0, "worker")
}

func TestApplyRetriesOnlyMigrationsThatNeverStarted(t *testing.T) {
	for name, c := range map[string]struct {
		end     fsm.InstanceReport
		retries bool
	}{
		"no such command": {fsm.InstanceReport{State: fsm.Failed, NotBegun: true}, true},
		"exit status 1":   {exited(1), false},
		"unknown":         {fsm.InstanceReport{State: fsm.Failed, NodeFault: true}, false},
	} {
		t.Run(name, func(t *testing.T) {
			first := describe(part{name: "web", runFirst: migrate})
			for _, again := range []fsm.Command{first, fsm.Deploy{Group: first.Groups[0]}} {
				s := newProduct(t, part{name: "web", runFirst: migrate})
				s.step(0)
				s.endRun("web", c.end)
				s.step(0)

				s.must(t, again, again)
				s.want("runs", s.State().Runs.Len(), map[bool]int{false: 1, true: 2}[c.retries])
			}

			// A later version is rolled back, and comes back without a review only if it was never tried.
			s := newProduct(t, part{name: "web"})
			s.step(0)
			s.bringUp("web", fsm.Healthy)
			s.step(time.Minute)

			second := describe(part{name: "web", runFirst: migrate})
			s.must(t, second)
			s.step(0)
			s.endRun("web", c.end)
			s.step(0)

			plan, err := second.Preview(s.State(), "")
			if err != nil {
				t.Fatal(err)
			}
			group := plan.Items[1]
			if retries := group.Result == fsm.PlanChanged && !group.Retries; retries != c.retries {
				t.Errorf("the plan is %+v", group)
			}
		})
	}
}

func TestRunHasItsOwnResources(t *testing.T) {
	s := newScene(t, template("large", 10))
	for _, name := range []string{"n2", "n3"} {
		s.must(t, fsm.NodeDown{Node: name, Incarnation: 1, Term: s.State().Term()})
	}
	db := group("db", 1, 1, 1)
	db.Group.Template = "large"
	s.setUp(db).step(0)

	small := *migrate
	small.Resources.CPU = 1
	s.must(t, fsm.StartRun{Group: "db", RunSpec: *migrate}, fsm.StartRun{Group: "db", RunSpec: small})
	s.step(0)

	for id, want := range map[int]fsm.RunState{1: fsm.RunCanceled, 2: fsm.RunPlanned} {
		if r, _ := s.State().LookupRun("db", id); r.State != want {
			t.Errorf("run %d is %s, want %s: %s", id, r.State, want, r.Reason)
		}
	}
}

func TestWorkerWaitsForAMigrationThatWasRolledBack(t *testing.T) {
	api, worker := part{name: "api"}, part{name: "worker", startAfter: after("api", "")}
	s := newProduct(t, api, worker)
	for _, name := range []string{"api", "worker"} {
		s.step(0)
		s.bringUp(name, fsm.Healthy)
	}
	s.step(time.Minute)

	api.runFirst, worker.version = migrate, "2"
	s.must(t, describe(api, worker))
	s.wantBegun(0, "api/run")
	s.endRun("api", exited(1))
	s.step(0)
	s.step(0)
	s.wantBegun(0, "api") // its old version serves
}

func TestOrderReachesThroughAnUnchangedGroup(t *testing.T) {
	job := part{name: "job", runFirst: &fsm.RunSpec{OwnCommand: true}}
	worker := part{name: "worker", startAfter: after("api", "")}
	s := newProduct(t, job, part{name: "api", startAfter: after("job", fsm.UntilCompleted)}, worker)
	s.step(0)
	s.endRun("job", exited(0))
	for _, name := range []string{"api", "worker"} {
		s.step(0)
		s.bringUp(name, fsm.Healthy)
	}
	s.step(time.Minute)

	job.version, worker.version = "2", "2"
	s.must(t, describe(job, worker))
	s.wantBegun(0, "api job/run")

	run := s.State().LivingRuns("job")[0]
	s.must(t, fsm.ReportInstances{Node: run.Node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: run.Instance, State: fsm.Starting}}})
	s.wantBegun(30*time.Minute, "api job/run")
	if r := s.State().LastRollout("worker"); r.State != fsm.RolloutRunning {
		t.Errorf("behind a long migration, the rollout is %s: %s", r.State, r.Outcome)
	}

	s.endRun("job", exited(0))
	s.wantBegun(0, "api worker")
}

func TestAJobBecomesAServer(t *testing.T) {
	job := part{name: "app", runFirst: &fsm.RunSpec{OwnCommand: true}}
	s := newProduct(t, job)
	s.wantBegun(0, "app/run")
	s.endRun("app", exited(0))
	s.wantBegun(0, "")

	job.version = "2"
	s.must(t, describe(job))
	s.wantBegun(0, "app/run")
	run := s.State().LivingRuns("app")[0]
	s.must(t, fsm.ReportInstances{Node: run.Node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: run.Instance, State: fsm.Starting}}})

	// The server does not start beside the run, and has no version to roll back to.
	s.must(t, describe(part{name: "app"}))
	s.wantBegun(0, "app/run")
	s.endRun("app", exited(0))
	s.wantBegun(0, "app")
	s.bringUp("app", fsm.Healthy)
	s.step(0)
	s.step(time.Minute)
	if r := s.State().LastRollout("app"); r.State != fsm.RolloutSucceeded || !r.From.IsZero() || !r.Previous.IsZero() {
		t.Errorf("the rollout is %+v", r)
	}
}

func TestAJobBecomesAServerBeforeItGetsASize(t *testing.T) {
	s := newProduct(t, part{name: "app", runFirst: &fsm.RunSpec{OwnCommand: true}})
	s.step(0)
	s.endRun("app", exited(0))
	s.step(0)

	empty := describe(part{name: "app"})
	g := &empty.Groups[0].Group
	g.MinSize, g.MaxSize, g.Desired = 0, 0, 0
	s.must(t, empty)
	s.wantBegun(0, "")

	s.must(t, describe(part{name: "app"}))
	s.wantBegun(0, "app")
}

func TestOnlyARunFirstCompletes(t *testing.T) {
	s := newProduct(t, part{name: "seed"}, part{name: "web", startAfter: after("seed", fsm.UntilCompleted)})
	s.wantBegun(0, "seed")
	if waiting := s.State().LastRollout("web").Waiting; !strings.Contains(waiting, "has no runFirst") {
		t.Errorf("the rollout waits for %q", waiting)
	}
}

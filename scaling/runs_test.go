package scaling_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling"
)

// migration is what has really become of a version's runFirst, whatever the state says.
type migration struct {
	// begun stays set until a failure was reported, or a person allows another try.
	begun, done bool
	// open says that it may be at work: nobody has seen its end or answered for it.
	open bool
}

// runModel is a group whose versions 2 and 3 have a runFirst, on the real state machine and planner. A copy is a branch.
type runModel struct {
	t     *testing.T
	s     *fsm.State
	truth [4]migration
	path  string
}

var modelTime = time.Unix(1e9, 0).UTC()

func (m *runModel) apply(c fsm.Command) bool {
	sealed, _ := fsm.Seal(c, "", "")
	e, machine := fsm.Entry{Time: modelTime, Commands: []fsm.Envelope{sealed}}, fsm.NewMachine()
	machine.Replace(m.s)
	out, err := machine.Apply([]fsm.LogEntry{{Index: m.s.Index() + 1, Term: 1, Data: e.Encode()}})
	m.s = machine.State()
	m.check(err == nil && m.s.Quarantine.Len() == 0, "a command has panicked")
	return out[0].Errs[0] == nil
}

func (m *runModel) check(ok bool, what string) {
	if !ok {
		m.t.Fatalf("%s after%s\n%s", what, m.path, m.key())
	}
}

// key tells states apart by all that decides about runs.
func (m *runModel) key() string {
	r := m.s.LastRollout("web")
	key := fmt.Sprintln(m.truth, r.State, r.From.Version, r.To.Version, r.Run, r.AsksAbout, r.Rollback)
	for _, run := range m.s.Runs.All() {
		key += fmt.Sprintln(run.Release.Version, run.State, run.Answer)
	}
	return key
}

func (m *runModel) deploy(version int) {
	m.apply(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", Version: version, MaxSize: 9}})
}

func (m *runModel) register() {
	m.apply(fsm.RegisterNode{Node: fsm.Node{Name: "n", Incarnation: 1, Drivers: []string{"process"}}})
}

// plan makes a pass, without its launches.
func (m *runModel) plan(now time.Time) {
	for _, c := range (scaling.Planner{Term: 1, NewID: func() string { return fmt.Sprint(m.s.Index()) }}).Plan(m.s, now).Commands() {
		if _, launches := c.(fsm.LaunchInstances); !launches {
			m.check(m.apply(c), c.Name()+" was planned and refused")
		}
	}
}

func (m *runModel) report(r *fsm.Run, report fsm.InstanceReport) {
	report.ID = r.Instance
	m.apply(fsm.ReportInstances{Node: "n", NodeIncarnation: 1, Reports: []fsm.InstanceReport{report}})
}

// actOn is a step of a node or a person about one run.
func (m *runModel) actOn(r *fsm.Run, step string) {
	switch truth := &m.truth[r.Release.Version]; {
	case step == "place": // a leader with an old plan
		m.apply(fsm.PlaceRun{Group: "web", Run: r.ID, Term: 1, ID: fmt.Sprint(m.s.Index()), Node: "n"})
	case step == "claim" && r.State != fsm.RunStarting:
		m.report(r, fsm.InstanceReport{State: fsm.Starting})
		if now, _ := m.s.LookupRun("web", r.ID); now.State == fsm.RunStarting {
			g, _ := m.s.Groups.Get("web")
			m.check(!truth.begun && !truth.done, "it begins twice")
			m.check(!m.truth[2].open && !m.truth[3].open, "two are at work")
			m.check(g.Version == r.Release.Version, "it begins for a version that was given up")
			truth.begun, truth.open = true, true
		}
	case step == "retry", step == "accept":
		if m.apply(fsm.AnswerRun{Group: "web", Run: r.ID, Answer: fsm.RunAnswer(step)}) {
			*truth = migration{done: step == "accept"}
		}
	case !r.State.Claimed():
	case step == "exit0":
		if m.report(r, fsm.InstanceReport{State: fsm.Stopped, ExitCode: new(0)}); r.State != fsm.RunStopping {
			truth.done, truth.open = true, false
		}
	case step == "exit1":
		m.report(r, fsm.InstanceReport{State: fsm.Stopped, ExitCode: new(1)})
		*truth = migration{}
	case step == "diskfull":
		m.report(r, fsm.InstanceReport{State: fsm.Failed, NotBegun: true, NodeFault: true})
		*truth = migration{}
	case step == "vanish":
		m.report(r, fsm.InstanceReport{State: fsm.Failed, NodeFault: true})
	}
}

var modelSteps = strings.Fields("v1 v2 v3 plan timeout lose restart rollback pause resume promote succeed place claim exit0 exit1 diskfull vanish retry accept")

var modelCommands = map[string]fsm.Command{
	"restart": fsm.RestartGroup{Group: "web"}, "rollback": fsm.RollBackGroup{Group: "web"}, "pause": fsm.PauseRollout{Group: "web"},
	"resume": fsm.ResumeRollout{Group: "web"}, "promote": fsm.PromoteRollout{Group: "web"},
	"succeed": fsm.AdvanceRollout{Group: "web", Term: 1, Revision: fsm.AnyRevision, RolloutProgress: fsm.RolloutProgress{State: fsm.RolloutSucceeded}},
}

func (m runModel) after(step string) runModel {
	switch m.path += " " + step; {
	case len(step) == 2:
		m.deploy(int(step[1] - '0'))
	case step == "plan":
		m.plan(modelTime)
	case step == "timeout":
		m.plan(modelTime.Add(time.Hour))
	case step == "lose":
		m.apply(fsm.NodeDown{Node: "n", Incarnation: 1, Term: 1})
		m.register()
	case modelCommands[step] != nil:
		m.apply(modelCommands[step])
	default:
		for _, r := range m.s.Runs.All() {
			m.actOn(r, step)
		}
	}
	return m
}

// probe checks that no version can be launched early, and that the group can go on if every question is answered.
func (m runModel) probe() {
	g, _ := m.s.Groups.Get("web")
	for _, release := range []fsm.Release{g.Release(), m.s.LastGood(g)} {
		if try := m; release.Version > 1 && !m.truth[release.Version].done {
			m.check(!try.apply(fsm.LaunchInstances{Group: "web", Term: 1, Release: release, Launches: []fsm.Launch{{ID: "i", Node: "n"}}}), "it is skipped")
		}
	}
	for round := 0; m.s.AwaitedRun("web") != nil; round++ {
		m.check(round < 4, "it is stuck")
		if m = m.after("resume").after("plan").after("claim").after("exit0"); m.s.LastRollout("web").AsksAbout != 0 {
			m = m.after("accept")
		}
	}
}

// TestRunFirstInEveryOrder tries all orders of deploys, faults and answers, up to a depth.
func TestRunFirstInEveryOrder(t *testing.T) {
	tier.SkipWithRaceDetector(t)
	depth := tier.Pick(4, 6, 8)
	m := runModel{t: t, s: fsm.NewState()}
	m.apply(fsm.InitCluster{ID: "c"})
	m.apply(fsm.RaiseLevel{To: fsm.LevelCanaries})
	m.register()
	for k, first := range []*fsm.RunSpec{nil, {Command: []string{"/two"}}, {Command: []string{"/three"}}} {
		m.apply(fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: "/web", RunFirst: first}})
		keeper := fmt.Sprint("keeper", k) // only a version that a group has had is kept
		m.apply(fsm.PutGroup{Group: fsm.Group{Name: keeper, Template: "web"}})
	}
	for name := range m.s.Groups.All() {
		m.apply(fsm.DeleteGroup{Group: name})
		m.apply(fsm.RemoveGroup{Group: name})
	}
	seen, level := map[string]bool{}, []runModel{m.after("v2"), m.after("v1").after("v2")}
	for range depth {
		var next []runModel
		for _, from := range level {
			for _, step := range modelSteps {
				if to := from.after(step); !seen[to.key()] {
					to.probe()
					seen[to.key()], next = true, append(next, to)
				}
			}
		}
		level = next
	}
	t.Logf("%d states", len(seen))
}

func TestRunFirstRules(t *testing.T) {
	fsmtest.CheckRules(t, []fsmtest.Rule{
		{Name: "launches wait", File: "../fsm/instance_launch.go", With: "c.Release.SameVersion(g.Release())", Without: "false"},
		{Name: "a restart inherits", File: "../fsm/rollout_commands.go", With: " Run: tx.wantedRun(g.Name),", Without: ""},
		{Name: "once for a version", File: "../fsm/run_first.go", With: "(r.IsDone() || ", Without: "("},
		{Name: "unknown holds", File: "../fsm/run.go", With: ` || r.State == RunUnknown && r.Answer == ""`, Without: ""},
		{Name: "a claim is final", File: "../fsm/run.go", With: "report.NotBegun && report.NodeFault", Without: "report.NodeFault"},
		{Name: "a stop is no success", File: "../fsm/run.go", With: " && !stopped:", Without: ":"},
	}, "RunFirstInEveryOrder")
}

func TestRunFirstIsRememberedAsLongAsItsVersion(t *testing.T) {
	m := runModel{t: t, s: fsm.NewState()}
	must := func(c fsm.Command) { m.check(m.apply(c), c.Name()+" was refused") }
	putVersion := func(first *fsm.RunSpec) {
		must(fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: "/web", RunFirst: first}})
	}
	outliveHistory := func() {
		for range 25 {
			must(fsm.RestartGroup{Group: "web"})
			must(fsm.StartRun{Group: "web", Command: []string{"/ls"}})
			must(fsm.StopRun{Group: "web", Run: m.s.LivingRuns("web")[0].ID})
		}
	}
	must(fsm.InitCluster{ID: "c"})
	must(fsm.RaiseLevel{To: fsm.LevelCanaries})
	m.register()
	putVersion(&fsm.RunSpec{Command: []string{"/migrate"}})
	m = m.after("v1").after("plan").after("claim").after("exit0")
	putVersion(nil)
	m = m.after("v2")
	outliveHistory()
	if m = m.after("v1"); m.s.AwaitedRun("web") != nil || m.s.LastRollout("web").Run != 1 {
		t.Fatalf("the old version does not find its run: %+v", m.s.LastRollout("web"))
	}

	must(fsm.PutTemplate{Template: fsm.Template{Name: "other", Driver: "process", Command: "/other"}})
	must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "other", MaxSize: 9}})
	must(modelCommands["succeed"])
	must(fsm.DeleteTemplate{Template: "web"})
	outliveHistory()
	if _, err := m.s.LookupRun("web", 1); err == nil {
		t.Error("the run outlives its version")
	}
}

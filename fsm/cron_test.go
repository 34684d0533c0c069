package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// withGoldenCrons appends entries with every command about crons.
func withGoldenCrons(t *testing.T, log []fsm.LogEntry) []fsm.LogEntry {
	m := fsm.NewMachine()
	apply(t, m, log)
	add := func(after time.Duration, c fsm.Command) {
		e := fsm.Entry{Time: m.State().Time().Add(after), Commands: []fsm.Envelope{seal(t, c)}}
		log = append(log, fsm.LogEntry{Index: uint64(len(log) + 1), Term: 1, Data: e.Encode()})
		apply(t, m, log[len(log)-1:])
	}
	revision := func() uint64 {
		c, _ := m.State().Crons.Get("batch/task")
		return c.Revision
	}

	c := fsm.Cron{Group: "batch", Name: "task", At: "* * * * *", TimeZone: "Europe/Berlin", Command: []string{"/task"}, Overlap: true}
	add(0, fsm.PutTemplate{Template: fsm.Template{Name: "batch", Driver: "process", Command: "/batch"}})
	add(0, fsm.PutGroup{Group: fsm.Group{Name: "batch", Template: "batch"}})
	add(0, fsm.PutCron{Cron: c})

	now := m.State().Time()
	add(2*time.Minute, fsm.FireCron{Term: 1, Group: "batch", Cron: "task", Revision: revision(), ScheduledAt: now.Add(2 * time.Minute), Missed: 1, MissedAt: now.Add(time.Minute)})
	add(0, fsm.RunCron{Group: "batch", Cron: "task"})
	add(0, fsm.RecordCronBlocked{Term: 1, Group: "batch", Cron: "task", Revision: revision(), Since: now})
	add(0, fsm.ResetCron{Group: "batch", Cron: "task"})

	c.Name = "old"
	add(0, fsm.PutCron{Cron: c})
	add(0, fsm.DeleteCron{Group: "batch", Cron: "old"})
	return log
}

// scheduling is a cluster with a notifier and the cron web/task, whose clock the test sets.
type scheduling struct {
	notifying
	now time.Time
}

func taskCron() fsm.Cron {
	return fsm.Cron{Group: "web", Name: "task", At: "* * * * *", Command: []string{"/task"}}
}

func newScheduling(t *testing.T) *scheduling {
	c := &scheduling{notifying: newNotifying(t, "c"), now: start.Add(time.Hour)}
	c.must(fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: 1, Drivers: []string{"process"}}},
		fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: "/web"}},
		fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MaxSize: 1}}, fsm.PutCron{Cron: taskCron()})
	return c
}

func (c *scheduling) ask(actor string, cmd fsm.Command) error {
	c.t.Helper()
	env, err := fsm.Seal(cmd, actor, "")
	must(c.t, err)

	e := fsm.Entry{Time: c.now, Commands: []fsm.Envelope{env}}
	return apply(c.t, c.Machine, []fsm.LogEntry{{Index: c.State().Index() + 1, Term: 1, Data: e.Encode()}})[0].Errs[0]
}

func (c *scheduling) must(commands ...fsm.Command) {
	c.t.Helper()
	for _, cmd := range commands {
		must(c.t, c.ask("admin", cmd))
	}
}

func (c *scheduling) refuses(kind fsm.Kind, cmd fsm.Command) {
	c.t.Helper()
	if err := c.ask("admin", cmd); fsm.KindOf(err) != kind {
		c.t.Errorf("%+v: got %v, want %s", cmd, err, kind)
	}
}

func (c *scheduling) cron() *fsm.Cron {
	row, _ := c.State().Crons.Get("web/task")
	return row
}

func (c *scheduling) update(change func(*fsm.Cron)) {
	c.t.Helper()
	next := *c.cron()
	change(&next)
	c.must(fsm.PutCron{Cron: next})
}

func (c *scheduling) fireNow() fsm.FireCron {
	return fsm.FireCron{Term: 1, Group: "web", Cron: "task", Revision: c.cron().Revision, ScheduledAt: c.now}
}

// tick lets a minute pass and fires the cron.
func (c *scheduling) tick() {
	c.t.Helper()
	c.now = c.now.Add(time.Minute)
	c.must(c.fireNow())
}

func (c *scheduling) newest() *fsm.Run {
	for _, r := range c.State().Runs.Backward("web/") {
		return r
	}
	return nil
}

func (c *scheduling) report(r fsm.InstanceReport) {
	c.t.Helper()
	r.ID = c.newest().Instance
	c.must(fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{r}})
}

func (c *scheduling) place() {
	c.t.Helper()
	id := c.newest().ID
	c.must(fsm.PlaceRun{Group: "web", Run: id, Term: 1, ID: fmt.Sprint("R", id), Node: "n1"})
}

// begin makes the newest run running, and finish also ends it.
func (c *scheduling) begin() {
	c.t.Helper()
	c.place()
	c.report(fsm.InstanceReport{State: fsm.Starting})
	c.report(fsm.InstanceReport{State: fsm.Running})
}

func (c *scheduling) finish(exitCode int) {
	c.t.Helper()
	c.begin()
	c.report(fsm.InstanceReport{State: fsm.Stopped, ExitCode: &exitCode})
}

// expectResults compares the beginnings of the cron's results, newest first.
func (c *scheduling) expectResults(want ...string) {
	c.t.Helper()
	var got []string
	for _, r := range c.cron().Status.Results {
		got = append(got, fmt.Sprintf("%d %s: %s", r.Count, r.Outcome, r.Reason))
	}
	if !slices.EqualFunc(got, want, strings.HasPrefix) {
		c.t.Errorf("results:\n%q\nwant:\n%q", got, want)
	}
}

func (c *scheduling) expectFailing(want bool) {
	c.t.Helper()
	if status := c.cron().Status; status.IsFailing(c.now) != want {
		c.t.Errorf("at %s failing is not %t: %+v", c.now, want, status)
	}
}

func TestStartsApplyOnce(t *testing.T) {
	c := newScheduling(t)
	c.refuses(fsm.Conflict, c.fireNow()) // the moment of its creation

	c.now = c.now.Add(time.Minute)
	deposed, early, outdated := c.fireNow(), c.fireNow(), c.fireNow()
	deposed.Term, early.ScheduledAt = 2, c.now.Add(time.Minute)
	c.refuses(fsm.Conflict, deposed)
	c.refuses(fsm.Conflict, early)

	c.update(func(c *fsm.Cron) { c.Overlap = true }) // it must not swallow the start that is due
	c.refuses(fsm.Conflict, outdated)
	c.must(c.fireNow())
	c.refuses(fsm.Conflict, c.fireNow())

	c.must(fsm.DeleteCron{Group: "web", Cron: "task"}, fsm.PutCron{Cron: taskCron()})
	c.refuses(fsm.Conflict, c.fireNow())
	if n := c.State().Runs.Len(); n != 1 {
		t.Errorf("%d runs", n)
	}
}

func TestNewScheduleBeginsNow(t *testing.T) {
	c := newScheduling(t)
	c.now = c.now.Add(time.Minute)
	c.update(func(c *fsm.Cron) { c.TimeZone = "Asia/Tokyo" })
	c.refuses(fsm.Conflict, c.fireNow())
}

func TestCronOverlap(t *testing.T) {
	c := newScheduling(t)
	c.tick()
	c.begin()
	c.tick()
	c.tick()
	c.refuses(fsm.Conflict, fsm.RunCron{Group: "web", Cron: "task"})
	c.expectResults("2 skipped: run 1 has not ended")

	c.must(fsm.DeleteCron{Group: "web", Cron: "task"}, fsm.PutCron{Cron: taskCron()})
	c.tick()
	c.expectResults("1 skipped: run 1 has not ended")

	c.update(func(c *fsm.Cron) { c.Overlap = true })
	for range 9 {
		c.tick()
		c.begin()
	}
	c.tick()
	c.expectResults("1 skipped: 10 runs have not ended", "1 skipped")

	for range 20 { // the cron has taken none of their places
		c.must(fsm.StartRun{Group: "web", Command: []string{"/manual"}})
	}
}

func TestUnclaimedScheduledRuns(t *testing.T) {
	c := newScheduling(t)
	c.tick()
	c.tick()
	c.expectResults("1 missed: it had not started when the next start was due")

	c.place()
	c.now = c.now.Add(time.Hour)
	c.report(fsm.InstanceReport{State: fsm.Starting})
	if state := c.newest().State; state != fsm.RunPlanned {
		t.Errorf("after its deadline the run has become %s", state)
	}
	c.must(fsm.StopRun{Group: "web", Run: 2, Term: 1, Cause: "too late"})

	c.tick()
	c.must(fsm.StopRun{Group: "web", Run: 3})
	c.tick()
	c.update(func(c *fsm.Cron) { c.Paused = true })
	c.expectResults("1 canceled: paused by admin", "1 canceled: stopped by admin", "1 missed: too late", "1 missed")
	c.expectFailing(false)
}

func TestLostScheduledRunIsNotRepeated(t *testing.T) {
	c := newScheduling(t)
	c.tick()
	c.begin()
	c.must(fsm.NodeDown{Node: "n1", Incarnation: 1, Term: 1})
	c.expectResults("1 unknown: node n1 was lost")
	c.expectFailing(true)
	c.expectOutbox() // the problem is notified, not each run

	c.tick()
	if r := c.newest(); r.ID != 2 || !r.ScheduledAt.Equal(c.now) {
		t.Errorf("the next start has got %+v", r)
	}
}

func TestCronFailuresEnd(t *testing.T) {
	c := newScheduling(t)
	c.tick()
	c.finish(1)
	for minute := 1; minute <= 12; minute++ {
		c.tick()
		c.finish(0)
		c.expectFailing(minute < 10)
	}
	if _, err := c.State().LookupRun("web", c.cron().Status.LastFailure.Run); err != nil {
		t.Errorf("successes have pushed out the failed run: %v", err)
	}

	c.tick()
	c.finish(1)
	c.now = c.now.Add(48 * time.Hour)
	c.expectFailing(true)
	c.must(fsm.RunCron{Group: "web", Cron: "task"})
	c.finish(0)
	c.expectFailing(false)
}

func TestCronRunsPushOutNoOthers(t *testing.T) {
	c := newScheduling(t)
	for range 21 {
		c.must(fsm.StartRun{Group: "web", Command: []string{"/manual"}})
		c.finish(0)
		for range 3 {
			c.tick()
			c.finish(0)
		}
	}

	kept := map[string]int{}
	for _, r := range c.State().Runs.All() {
		kept[r.Cron]++
	}
	if kept[""] != 20 || kept["task"] != 10 || len(c.cron().Status.Results) != 10 {
		t.Errorf("kept %v", kept)
	}
}

func TestCronRunsTheLastGoodVersion(t *testing.T) {
	c := newScheduling(t)
	c.must(fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: "/new"}},
		fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MaxSize: 1, Desired: 1}})
	c.tick()
	if version := c.newest().Release.Version; version != 1 {
		t.Errorf("during the rollout it runs version %d", version)
	}
}

// succeed ends the rollout of the group.
func (c *scheduling) succeed() {
	c.t.Helper()
	c.must(fsm.AdvanceRollout{Group: "web", Revision: fsm.AnyRevision, Term: 1, State: fsm.RolloutSucceeded})
}

func TestWaitingRunFollowsChanges(t *testing.T) {
	c := newScheduling(t)
	c.tick()
	c.must(fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: "/new"}},
		fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MaxSize: 1}})
	c.succeed()
	if version := c.newest().Release.Version; version != 2 {
		t.Errorf("after the rollout it would run version %d", version)
	}

	c.update(func(c *fsm.Cron) { c.Command = []string{"/fixed"} })
	if r := c.newest(); r.Command[0] != "/fixed" || r.Timeout.Std() != time.Hour {
		t.Errorf("after the update it would run %+v", r.RunSpec)
	}

	c.place()
	c.update(func(c *fsm.Cron) { c.Command = []string{"/too-late"} })
	if r := c.newest(); r.Command[0] != "/fixed" {
		t.Errorf("a run that has a node has changed to %+v", r.RunSpec)
	}
}

func TestCronIsRemovedWithItsGroup(t *testing.T) {
	c := newScheduling(t)
	c.tick()
	c.must(fsm.DeleteGroup{Group: "web"})
	c.expectResults("1 canceled")

	c.now = c.now.Add(time.Minute)
	c.refuses(fsm.Conflict, c.fireNow())
	c.must(fsm.RemoveGroup{Group: "web"})
	if c.cron() != nil {
		t.Error("the cron has outlived its group")
	}
}

func TestCronKeepsTheRightsOfItsAuthor(t *testing.T) {
	c := newScheduling(t)
	c.must(token("team", 1, "web", "shop"),
		fsm.PutTemplate{Template: fsm.Template{Name: "other", Driver: "process", Command: "/other"}},
		fsm.PutGroup{Group: fsm.Group{Name: "shop", Template: "other"}})
	team, _ := c.State().Tokens.Get("team")

	foreign, own := taskCron(), taskCron()
	foreign.Group, own.Command = "shop", []string{"/print-secrets"}
	if err := c.ask(team.Actor(), fsm.PutCron{Cron: foreign}); fsm.KindOf(err) != fsm.Forbidden {
		t.Errorf("a cron for another team's template: %v", err)
	}
	must(t, c.ask(team.Actor(), fsm.PutCron{Cron: own}))

	c.tick()
	c.must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "other"}})
	c.succeed()
	c.update(func(c *fsm.Cron) { c.Overlap = true }) // an admin's other changes do not adopt the command
	c.tick()
	const refusal = `1 missed: template "other": is out of reach for token team`
	c.expectResults(refusal, refusal) // the new start, and the run that was waiting
	c.refuses(fsm.Forbidden, fsm.RunCron{Group: "web", Cron: "task"})

	paused := *c.cron()
	paused.Paused = true
	must(t, c.ask(team.Actor(), fsm.PutCron{Cron: paused}))
}

func TestRecoveryMakesNoStartUp(t *testing.T) {
	c := newScheduling(t)
	c.update(func(c *fsm.Cron) { c.Overlap = true })
	c.must(fsm.RecordLeader{Node: "n1", Term: 1})
	c.tick()
	c.begin()
	c.tick()

	c.now = c.now.Add(time.Minute)
	c.must(fsm.RecordLeader{Node: "n1", Term: 1 + fsm.RecoverTermJump})
	c.must(c.fireNow())
	c.expectResults("1 skipped: it may have run before", "1 unknown: the cluster was recovered")
	if living := c.State().LivingRuns("web"); len(living) != 1 || living[0].ID != 1 {
		t.Errorf("only the running run may go on: %+v", living)
	}
}

func TestCronLimits(t *testing.T) {
	c := newScheduling(t)
	for _, change := range []func(*fsm.Cron){
		func(c *fsm.Cron) { c.Name = "../task" },
		func(c *fsm.Cron) { c.At = "" },
		func(c *fsm.Cron) { c.At = strings.Repeat("1,", 200) },
		func(c *fsm.Cron) { c.Command = nil },
		func(c *fsm.Cron) { c.Command = []string{"relative"} },
		func(c *fsm.Cron) { c.Deadline = fsm.Duration(time.Second) },
		func(c *fsm.Cron) { c.Timeout = fsm.Duration(25 * time.Hour) },
	} {
		bad := taskCron()
		change(&bad)
		c.refuses(fsm.Invalid, fsm.PutCron{Cron: bad})
	}
	c.refuses(fsm.Conflict, fsm.ResetCron{Group: "web", Cron: "task"})

	more := taskCron()
	for k := range 31 {
		more.Name = fmt.Sprint("task", k)
		c.must(fsm.PutCron{Cron: more})
	}
	more.Name = "last"
	c.refuses(fsm.Exhausted, fsm.PutCron{Cron: more})
}

package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

// goldenNotifiers is an entry with every command about notifiers.
func goldenNotifiers(t *testing.T, index uint64) fsm.LogEntry {
	return entryOf(t, index, fsm.RaiseLevel{To: fsm.LevelOperations}, fsm.PutSecret{Secret: "hook", Key: "k1", Sealed: []byte{1}},
		putNotifier("ops"), putNotifier("gone"), fire("n1"), fsm.DeleteNotifier{Notifier: "gone"},
		fsm.RecordDelivery{Term: 1, Notifier: "ops", Generation: 1, Error: "status 500"})
}

func putNotifier(name string) fsm.PutNotifier {
	return fsm.PutNotifier{Notifier: fsm.Notifier{Name: name, URLSecret: "hook"}}
}

func fire(node string) fsm.RecordAlerts {
	alert := fsm.Alert{Code: "node_down", Name: node, Severity: fsm.SeverityProblem, Message: node + " is down", Firing: true}
	return fsm.RecordAlerts{Term: 1, Put: []fsm.Alert{alert}}
}

// notifying is a cluster with the notifier "ops".
type notifying struct {
	t *testing.T
	*fsm.Machine
}

func newNotifying(t *testing.T, clusterID string) notifying {
	c := notifying{t, fsm.NewMachine()}
	c.must(fsm.InitCluster{ID: clusterID}, fsm.RaiseLevel{To: fsm.LevelOperations},
		fsm.CloseCluster{Key: public(1), Vault: []byte{1}, DataKey: "k1"},
		fsm.PutSecret{Secret: "hook", Key: "k1", Sealed: []byte{1}}, putNotifier("ops"))
	return c
}

func (c notifying) must(commands ...fsm.Command) {
	c.t.Helper()
	for _, cmd := range commands {
		out := apply(c.t, c.Machine, []fsm.LogEntry{entryOf(c.t, c.State().Index()+1, cmd)})
		must(c.t, out[0].Errs[0])
	}
}

func (c notifying) expectOutbox(want ...string) {
	c.t.Helper()
	var got []string
	for _, n := range c.State().Outbox.All() {
		got = append(got, n.Notifier+" "+n.Type+": "+n.Alert.Message)
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("outbox:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func (c notifying) acknowledge(through uint64) {
	state, _ := c.State().NotifierStates.Get("ops")
	c.must(fsm.RecordDelivery{Term: 1, Notifier: "ops", Generation: state.Generation, Through: through})
}

func TestDeliveryRemovesOnlyWhatWasSent(t *testing.T) {
	c := newNotifying(t, "c")
	c.must(fire("n1"))
	sent := c.State().Revision()
	c.must(fire("n2"))

	c.acknowledge(sent)
	c.acknowledge(sent)

	c.expectOutbox("ops firing: n2 is down")
	if state, _ := c.State().NotifierStates.Get("ops"); state.Pending != 1 {
		t.Errorf("%d pending", state.Pending)
	}
}

func TestWarningsCannotCrowdOutProblems(t *testing.T) {
	c := newNotifying(t, "c")
	flood := fsm.RecordAlerts{Term: 1}
	for k := range fsm.MaxAlerts + 10 {
		flood.Put = append(flood.Put, fsm.Alert{Code: "disk_low", Name: fmt.Sprint(k), Severity: fsm.SeverityWarning})
	}

	c.must(flood, fire("n1"))

	c.expectOutbox("ops firing: n1 is down")
	if got := c.State().Alerts.Len(); got != fsm.MaxAlerts+1 {
		t.Errorf("%d alerts", got)
	}
}

func TestRestoreRepeatsNoEvent(t *testing.T) {
	c := newNotifying(t, "c")
	c.must(putNotifier("old"), fire("n1"))
	backup := c.State()
	c.acknowledge(backup.Revision())
	c.must(fsm.DeleteNotifier{Notifier: "old"}, fsm.RecordAlerts{Term: 1, Resolve: []string{"node_down/n1"}}, putNotifier("new"), fire("n2"))

	c.must(restoreCommands(backup, 1)...)

	c.expectOutbox("old firing: n2 is down", "ops resolved: n1 is down", "ops firing: n2 is down")
}

func TestNotifiersOfAnotherClusterAreRestoredPaused(t *testing.T) {
	production, staging := newNotifying(t, "production"), newNotifying(t, "staging")
	production.must(fire("p1"))
	staging.must(fire("s1"))

	staging.must(restoreCommands(production.State(), 1)...)
	staging.must(fire("s2"))
	staging.expectOutbox()
	if n, _ := staging.State().Notifiers.Get("ops"); !n.Paused {
		t.Error("the notifier is not paused")
	}

	staging.must(putNotifier("ops"))
	staging.expectOutbox("ops firing: s1 is down", "ops firing: s2 is down")
}

func TestResetOfAccessRemovesNotifiers(t *testing.T) {
	c := newNotifying(t, "c")
	c.must(fire("n1"))
	key, _ := c.State().NewestKey()

	c.must(fsm.CloseCluster{Key: public(2), Vault: []byte{1}, DataKey: "k2", Purge: true, Replaces: key.Revision})

	s := c.State()
	if rows := s.Notifiers.Len() + s.NotifierStates.Len() + s.Alerts.Len() + s.Outbox.Len(); rows != 0 {
		t.Errorf("%d rows are left", rows)
	}
}

func TestOnlyAdminsChangeNotifiers(t *testing.T) {
	c := newNotifying(t, "c")
	c.must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: []byte("0123456789abcdef")})) // the key of plans
	c.must(fsm.CreateToken{Token: fsm.Token{Name: "ci", Hash: fsm.HashToken("ci"), Role: fsm.RoleDeployer}},
		fsm.CreateToken{Token: fsm.Token{Name: "root", Hash: fsm.HashToken("root"), Role: fsm.RoleAdmin}})

	for name, want := range map[string]fsm.Kind{"ci": fsm.Forbidden, "root": ""} {
		caller, _ := c.State().Tokens.Get(name)
		for _, cmd := range []fsm.ApplyDescriptions{
			{Notifiers: []fsm.PutNotifier{putNotifier("ops")}},
			{Delete: []fsm.Ref{{Kind: fsm.KindNotifier, Name: "ops"}}},
		} {
			_, err := cmd.Preview(c.State(), caller.Actor())
			if fsm.KindOf(err) != want {
				t.Errorf("%s, %+v: %v", name, cmd, err)
			}
		}
	}
}

func TestFailedRolloutIsQueuedOnce(t *testing.T) {
	advance := func(state fsm.RolloutState) fsm.Command {
		progress := fsm.RolloutProgress{State: state, Outcome: "it crashes; last output: hunter2"}
		return fsm.AdvanceRollout{Group: "web", Term: 1, Revision: fsm.AnyRevision, RolloutProgress: progress}
	}
	deploy := func(arg string) []fsm.Command {
		return []fsm.Command{
			fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: fsm.SampleCommand, Args: []string{arg}}},
			fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MaxSize: 1}},
		}
	}
	const prefix = "ops failed: rollout 2 of group web (web v1 → v2) failed"

	for _, tc := range []struct {
		name  string
		steps []fsm.Command
		want  []string
	}{
		{"succeeds", []fsm.Command{advance(fsm.RolloutStalled), advance(fsm.RolloutSucceeded)}, nil},
		{"rolled back by a user", []fsm.Command{fsm.RollBackGroup{Group: "web"}, advance(fsm.RolloutRollingBack), advance(fsm.RolloutRolledBack)}, nil},
		{"fails", []fsm.Command{advance(fsm.RolloutFailed), advance(fsm.RolloutFailed), advance(fsm.RolloutRollingBack)}, []string{prefix + ": it crashes"}},
		{"rolls back", []fsm.Command{advance(fsm.RolloutRollingBack), advance(fsm.RolloutRolledBack)}, []string{prefix + " and is being rolled back: it crashes"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newNotifying(t, "c")
			c.must(slices.Concat(deploy("a"), deploy("b"), tc.steps)...)
			c.expectOutbox(tc.want...)
		})
	}
}

func TestFailedRunIsQueued(t *testing.T) {
	report := func(state fsm.InstanceState, code *int) fsm.Command {
		r := fsm.InstanceReport{ID: "01RUN", State: state, ExitCode: code, Reason: "ended"}
		return fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{r}}
	}
	running := func(t *testing.T) notifying {
		c := newNotifying(t, "c")
		c.must(fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: 1}},
			fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: "/web"}},
			fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web"}},
			fsm.StartRun{Group: "web", Command: []string{"/web", "--password=hunter2"}},
			fsm.PlaceRun{Group: "web", Run: 1, Term: 1, ID: "01RUN", Node: "n1"}, report(fsm.Starting, nil))
		return c
	}
	stop := func(run int, cause string) fsm.Command {
		return fsm.StopRun{Group: "web", Run: run, Term: 1, Cause: cause}
	}
	second := fsm.StartRun{Group: "web", Command: []string{"/web"}}
	const prefix = "ops failed: run 1 of group web "

	for _, tc := range []struct {
		name  string
		steps []fsm.Command
		want  []string
	}{
		{"succeeds", []fsm.Command{report(fsm.Stopped, new(0))}, nil},
		{"stopped by a user", []fsm.Command{fsm.StopRun{Group: "web", Run: 1}, report(fsm.Stopped, new(143))}, nil},
		{"its group is deleted", []fsm.Command{fsm.DeleteGroup{Group: "web"}, stop(1, "the group was deleted"), report(fsm.Stopped, new(143))}, nil},
		{"canceled by a user", []fsm.Command{second, fsm.StopRun{Group: "web", Run: 2}}, nil},
		{"fits on no node", []fsm.Command{second, stop(2, "no node has room")}, []string{"ops failed: run 2 of group web did not start: no node has room"}},
		{"restored", restoreCommands(running(t).State(), 1), nil},
		{"fails", []fsm.Command{report(fsm.Failed, new(1))}, []string{prefix + "failed: ended"}},
		{"times out", []fsm.Command{stop(1, "timed out"), report(fsm.Stopped, new(143))}, []string{prefix + "failed: timed out; ended"}},
		{"lost", []fsm.Command{fsm.NodeDown{Node: "n1", Incarnation: 1, Term: 1}}, []string{prefix + "may not have finished: node n1 was lost"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := running(t)
			c.must(tc.steps...)
			c.expectOutbox(tc.want...)
		})
	}
}

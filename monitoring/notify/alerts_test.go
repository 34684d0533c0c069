package notify_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/notify"
)

func TestWithoutNotifierNothingHappens(t *testing.T) {
	simulate(t, func(w *world) {
		index := w.State().Index()
		w.problems("web")
		w.pass(time.Hour)

		if w.diagnoses != 0 || w.State().Index() != index {
			t.Errorf("%d diagnoses, %d writes", w.diagnoses, w.State().Index()-index)
		}
	})
}

func TestSteadyStateWritesNothing(t *testing.T) {
	simulate(t, func(w *world) {
		w.add(fsm.Notifier{Name: "ops"})
		w.problems(append(numbered("g", fsm.MaxAlerts), "beyond-the-limit")...)
		w.set(func() { w.diagnosis.Problems[0].Name = "not UTF-8 \xff" })
		w.pass(2 * time.Minute)

		index := w.State().Index()
		w.pass(10 * time.Minute)
		if got := w.State().Index() - index; got != 0 {
			t.Errorf("%d writes", got)
		}
	})
}

func TestProblemFiresAfterAMinuteAndIsResolvedAfterAnother(t *testing.T) {
	simulate(t, func(w *world) {
		w.add(fsm.Notifier{Name: "ops", ClusterName: "production"})
		w.problems("web")
		w.pass(time.Minute)
		w.expect("ops")
		w.pass(15 * time.Second)
		w.expect("ops", "firing web")

		w.problems()
		w.pass(time.Minute)
		w.expect("ops", "firing web")
		w.pass(15 * time.Second)
		w.expect("ops", "firing web", "resolved web")

		m := w.messages("ops")[0]
		e := m.Events[0]
		if m.ClusterID != "01CLUSTER" || m.ClusterName != "production" || e.Severity != "problem" || e.Code != "requests_failing" || e.Since.IsZero() {
			t.Errorf("%+v", m)
		}
		if e.ID == w.messages("ops")[1].Events[0].ID {
			t.Error("two events have one ID")
		}
	})
}

func TestFlapping(t *testing.T) {
	for name, c := range map[string]struct {
		present, absent time.Duration
		want            []string
	}{
		"brief and rare":    {50 * time.Second, 70 * time.Second, nil},
		"mostly present":    {50 * time.Second, 10 * time.Second, []string{"firing web", "resolved web"}},
		"brief and regular": {5 * time.Second, 40 * time.Second, []string{"firing web", "resolved web"}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.add(fsm.Notifier{Name: "ops"})
				for range 20 {
					w.problems("web")
					w.pass(c.present)
					w.problems()
					w.pass(c.absent)
				}
				w.pass(2 * time.Minute)
				w.expect("ops", c.want...)
			})
		})
	}
}

func TestMissingSamplesResolveNothing(t *testing.T) {
	simulate(t, func(w *world) {
		w.Group("web", nil)
		w.add(fsm.Notifier{Name: "ops"})
		w.problems("web", "deleted")
		w.pass(2 * time.Minute)

		w.set(func() { w.diagnosis = notify.Diagnosis{Unknown: func(string, string) bool { return true }} })
		w.pass(10 * time.Minute)
		w.expect("ops", "firing web, firing deleted", "resolved deleted")
	})
}

func TestElectionsNeitherDelayNorRepeatNorResolve(t *testing.T) {
	simulate(t, func(w *world) {
		w.add(fsm.Notifier{Name: "ops"})
		for round := range 30 {
			if round == 4 {
				w.expect("ops", "firing web")
			}

			w.problems() // a new leader has no samples yet
			w.elect()
			w.pass(4 * time.Second)
			w.problems("web")
			w.pass(16 * time.Second)
		}
		w.expect("ops", "firing web")
	})
}

func TestMissingSamplesDoNotJoinBriefProblems(t *testing.T) {
	simulate(t, func(w *world) {
		w.Group("web", nil)
		w.add(fsm.Notifier{Name: "ops"})
		for range 3 {
			w.problems("web")
			w.pass(10 * time.Second)
			w.set(func() { w.diagnosis = notify.Diagnosis{Unknown: func(string, string) bool { return true }} })
			w.pass(10 * time.Minute)
		}
		w.expect("ops")
	})
}

func TestMinSeverity(t *testing.T) {
	simulate(t, func(w *world) {
		w.add(fsm.Notifier{Name: "chat"})
		w.add(fsm.Notifier{Name: "pager", MinSeverity: client.SeverityProblem})
		w.set(func() { w.diagnosis = notify.Diagnosis{Problems: failing("web"), Warnings: failing("db")} })
		w.pass(2 * time.Minute)
		w.problems()
		w.pass(2 * time.Minute)

		w.expect("chat", "firing web, firing db", "resolved db, resolved web")
		w.expect("pager", "firing web", "resolved web")
	})
}

// Many receivers show only the message and the hint.
func TestResolvedEventReadsAsResolved(t *testing.T) {
	simulate(t, func(w *world) {
		w.add(fsm.Notifier{Name: "ops"})
		w.set(func() {
			w.diagnosis.Problems = []client.StatusProblem{{Code: "node_down", Name: "n2", Message: "node n2 is down", Hint: "start it"}}
		})
		w.pass(2 * time.Minute)
		w.problems()
		w.pass(2 * time.Minute)

		if e := w.messages("ops")[1].Events[0]; e.Message != "no longer the case: node n2 is down" || e.Hint != "" {
			t.Errorf("%+v", e)
		}
	})
}

func TestBurstBecomesOneMessage(t *testing.T) {
	simulate(t, func(w *world) {
		w.add(fsm.Notifier{Name: "ops"})
		w.problems(numbered("g", 100)...)
		w.pass(5 * time.Second)
		w.problems(numbered("g", 200)...)
		w.pass(5 * time.Minute)

		if got := w.messages("ops"); len(got) != 1 || len(got[0].Events) != 200 {
			t.Errorf("%d messages", len(got))
		}
	})
}

func TestPausedNotifierCatchesUp(t *testing.T) {
	simulate(t, func(w *world) {
		w.add(fsm.Notifier{Name: "ops", HeartbeatURLSecret: "beat", Paused: true})
		w.problems("over", "web")
		w.pass(2 * time.Minute)
		w.problems("web")
		w.pass(2 * time.Minute)
		if got := len(w.received("beat")); got != 0 {
			t.Errorf("%d heartbeats", got)
		}

		w.add(fsm.Notifier{Name: "ops"})
		w.pass(time.Minute)
		w.expect("ops", "firing web")
	})
}

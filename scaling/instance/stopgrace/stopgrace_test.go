package stopgrace_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/instance/stopgrace"
)

// story is the group web, whose instance v1 has been rolled out.
type story struct {
	*fsmtest.Cluster
	now time.Time
}

func newStory(grace time.Duration) *story {
	s := &story{Cluster: fsmtest.New(), now: time.Date(2100, 1, 2, 12, 0, 0, 0, time.UTC)}
	s.Clock = func() time.Time {
		s.now = s.now.Add(time.Millisecond)
		return s.now
	}
	s.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	s.Node(fsm.Node{Name: "n1"})

	s.deploy(1, "v1", grace)
	s.end(fsm.RolloutSucceeded)
	return s
}

func (s *story) deploy(version int, instance string, grace time.Duration) {
	s.Must(fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: "/bin/" + instance, Stop: &fsm.Stop{Grace: fsm.Duration(grace)}}})
	s.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", Version: version, MaxSize: 9, Desired: 1}})
	s.Run("web", instance, "n1", fsmtest.Address, fsm.Healthy)
}

// end ends the rollout, after the instances that it has replaced.
func (s *story) end(state fsm.RolloutState, replaced ...string) {
	for _, id := range replaced {
		s.stop(id)
		s.Report(id, fsm.Stopped, "")
	}
	s.Must(fsm.AdvanceRollout{Group: "web", Revision: fsm.AnyRevision, Term: fsmtest.Term, State: state})
}

func (s *story) stop(id string) { s.Must(fsm.StopInstances{Instances: []string{id}, Cause: "a test"}) }

func (s *story) rollBack() { s.Must(fsm.RollBackGroup{Group: "web"}) }

func TestOf(t *testing.T) {
	const short, long = time.Second, time.Minute
	for name, k := range map[string]struct {
		v1, v2   time.Duration
		then     func(*story)
		instance string
		want     time.Duration
	}{
		"a longer grace applies at once": {short, long, func(s *story) { s.stop("v1") }, "v1", long},
		"a shorter one cuts none":        {long, short, func(s *story) { s.stop("v1") }, "v1", long},
		"an unhealthy instance has its own": {short, long, func(s *story) {
			s.Report("v1", fsm.Running, fsm.Unhealthy)
			s.stop("v1")
		}, "v1", short},
		"a bad version has its own": {long, short, func(s *story) {
			s.rollBack()
			s.stop("v2")
		}, "v2", short},
		"also after its success": {long, short, func(s *story) {
			s.end(fsm.RolloutSucceeded, "v1")
			s.rollBack()
			s.stop("v2")
		}, "v2", short},
		"a rollback cuts no running grace": {short, long, func(s *story) {
			s.stop("v1")
			s.rollBack()
			s.end(fsm.RolloutRolledBack, "v2")
		}, "v1", long},
		"nor does the next deploy": {short, long, func(s *story) {
			s.stop("v1")
			s.deploy(3, "v3", 0)
		}, "v1", long},
		"a rejected grace is forgotten": {short, long, func(s *story) {
			s.rollBack()
			s.end(fsm.RolloutRolledBack, "v2")
			s.stop("v1")
		}, "v1", short},
	} {
		s := newStory(k.v1)
		s.deploy(2, "v2", k.v2)
		k.then(s)

		i, _ := s.State().Instances.Get(k.instance)
		own, _ := s.State().TemplateAt(i.Template, i.Version)
		if got := stopgrace.Of(s.State(), i, own); got != k.want {
			t.Errorf("%s: got %s, want %s", name, got, k.want)
		}
	}
}

func TestAVersionWithTasksDrainsLongerByDefault(t *testing.T) {
	st, i := newStory(0).State(), &fsm.Instance{Handles: fsm.HandlesTasks}
	for set, want := range map[time.Duration]time.Duration{0: 10 * time.Minute, 30 * time.Second: 30 * time.Second} {
		if got := stopgrace.Drain(st, i, &fsm.Template{Stop: &fsm.Stop{Drain: fsm.Duration(set)}}); got != want {
			t.Errorf("with stop.drain %s: got %s, want %s", set, got, want)
		}
	}
}

func TestTheLongDrainIsOnlyForHealthyInstances(t *testing.T) {
	st, i := newStory(0).State(), &fsm.Instance{Handles: fsm.HandlesTasks, UnhealthyReason: "its check has timed out"}
	for set, want := range map[time.Duration]time.Duration{0: 30 * time.Second, 5 * time.Second: 5 * time.Second, time.Hour: 30 * time.Second} {
		if got := stopgrace.Drain(st, i, &fsm.Template{Stop: &fsm.Stop{Drain: fsm.Duration(set)}}); got != want {
			t.Errorf("with stop.drain %s: got %s, want %s", set, got, want)
		}
	}
}

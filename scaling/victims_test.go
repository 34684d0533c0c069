package scaling_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/scaling"
)

// TestScaleInSparesSessionsAndRequests: of instances that serve, the one with
// the fewest sessions goes, and among equals the one with the fewest requests.
func TestScaleInSparesSessionsAndRequests(t *testing.T) {
	sticky := group("web", 3, 1, 5)
	sticky.Group.Service = &fsm.Service{Stickiness: fsm.Stickiness{Strategy: fsm.StickyTable}}
	s := newScene(t, sticky)
	s.step(0)
	s.settle()
	for k, i := range s.in(fsm.Running) {
		s.must(t, fsm.ReportInstances{Node: i.Node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{
			{ID: i.ID, Address: fmt.Sprintf("127.0.0.1:%d", 20000+k), Incarnation: 1},
		}})
	}
	list := s.in(fsm.Running)
	victim := func(inFlight map[string]float64) string {
		t.Helper()
		st := s.State()
		p := scaling.Planner{Term: 1, NewID: s.id, InFlight: func(id string) float64 { return inFlight[id] }}.Plan(st, st.Time())
		stop, ok := p.Commands()[0].(fsm.StopInstances)
		if !ok || len(stop.Instances) != 1 {
			t.Fatalf("the plan is %v", p.Commands())
		}
		return stop.Instances[0]
	}
	s.must(t, fsm.SetDesired{Group: "web", To: 2})
	if got := victim(nil); got != list[2].ID {
		t.Errorf("without sessions and requests %s goes, want the newest, %s", got, list[2].ID)
	}
	busy := map[string]float64{list[0].ID: 2, list[1].ID: 1, list[2].ID: 9}
	if got := victim(busy); got != list[1].ID {
		t.Errorf("%s goes, want the one with the fewest requests, %s", got, list[1].ID)
	}
	// 30 sessions, ten each; then nine of the first instance end.
	var keys []byte
	for k := range 30 {
		key := affinity.KeyOf(fmt.Sprintf("s%d", k))
		keys = append(keys, key[:]...)
	}
	s.must(t, fsm.OnSessions(affinity.AssignSessions{Group: "web", Keys: keys}))
	var ended []byte
	for key, v := range s.State().SessionsFrom("web", [16]byte{}) {
		if v.Instance == list[0].ID && len(ended) < 9*16 {
			ended = append(ended, key[:]...)
		}
	}
	s.must(t, fsm.OnSessions(affinity.DeleteSessions{Group: "web", Keys: ended}))
	if got := victim(busy); got != list[0].ID {
		t.Errorf("%s goes, want the one with the fewest sessions, %s", got, list[0].ID)
	}
}

func TestScaleInKeepsTheInstanceThatGetsTraffic(t *testing.T) {
	for passing := range 3 {
		app := template("app", 0.1)
		app.Template.HealthCheck, app.Template.TrafficCheck = &httpCheck, &httpCheck
		s := newScene(t, app, group("web", 3, 1, 3))
		s.step(0)
		s.settle()
		list := s.in(fsm.Running)
		s.ReportTraffic(list[passing].ID, fsm.CheckPassing)

		s.must(t, fsm.SetDesired{Group: "web", To: 1})
		s.step(0)
		if left := s.in(fsm.Running); len(left) != 1 || !left[0].GetsTraffic() {
			t.Errorf("only instance %d passed its traffic check, and %d are left, not it alone", passing, len(left))
		}
	}
}

// TestScaleInKeepsTheSpread: a node that has come back has the newest instance, and
// keeps it while others have more.
func TestScaleInKeepsTheSpread(t *testing.T) {
	for name, zones := range map[string][3]string{"a zone each": {"a", "b", "c"}, "no zones": {}} {
		t.Run(name, func(t *testing.T) {
			s := newScene(t, node("n1", zones[0], 16), node("n2", zones[1], 16), node("n3", zones[2], 16), group("web", 4, 0, 9))
			s.must(t, fsm.DrainNode{Node: "n1", Drain: true})
			s.step(0)
			s.settle()
			s.must(t, fsm.DrainNode{Node: "n1"}, fsm.SetDesired{Group: "web", To: 5})
			s.step(0)
			s.settle()
			s.must(t, fsm.SetDesired{Group: "web", To: 3})
			s.step(0)
			on := map[string]int{}
			for _, i := range s.in(fsm.Running) {
				on[i.Node]++
			}
			if len(on) != 3 {
				t.Errorf("the instances are on %v, want one on each node", on)
			}
		})
	}
}

// The two instances of zone a have no sessions, but one of them must stay.
func TestZonesGoBeforeSessions(t *testing.T) {
	sticky := group("web", 6, 1, 6)
	sticky.Group.Service = &fsm.Service{Stickiness: fsm.Stickiness{Strategy: fsm.StickyTable}}
	s := newScene(t, sticky)
	s.step(0)
	s.settle()
	var keys []byte
	for _, i := range s.in(fsm.Running) {
		if key := affinity.KeyOf(i.ID); i.Zone != "a" {
			s.Report(i.ID, "", "") // with an address it takes sessions
			keys = append(keys, key[:]...)
		}
	}
	s.must(t, fsm.OnSessions(affinity.AssignSessions{Group: "web", Keys: keys}), fsm.SetDesired{Group: "web", To: 3})
	s.step(0)
	zones := map[string]bool{}
	for _, i := range s.in(fsm.Running) {
		zones[i.Zone] = true
	}
	s.want("zones", len(zones), 3)
}

func TestScaleInSparesProtectedInstances(t *testing.T) {
	s := newScene(t, group("web", 5, 0, 5))
	s.step(0)
	s.settle()
	list := s.in(fsm.Running)
	s.must(t, fsm.ProtectInstance{Instance: list[4].ID, Protect: true, For: fsm.Duration(time.Hour)},
		fsm.ProtectInstance{Instance: list[3].ID, Protect: true}, fsm.SetDesired{Group: "web", To: 0})
	p := s.plan(0)
	s.must(t, fsm.ProtectInstance{Instance: list[2].ID, Protect: true}) // it overtakes the plan
	s.must(t, p.Commands()...)
	s.settle()
	if left := s.in(fsm.Running); len(left) != 3 || left[0].ID != list[2].ID || !p.Wake.Equal(left[2].Protection.Until) {
		t.Fatalf("%d are left, and the next pass is at %s", len(left), p.Wake)
	}
	if e, _ := scaling.Explain(s.State(), "web", s.State().Time(), scaling.Limits{}, nil); !strings.Contains(e.Sentence, "3 running (0 desired); 3 protected") {
		t.Errorf("the group says %q", e.Sentence)
	}
	s.want("commands while they are protected", len(s.plan(time.Minute).Commands()), 0)
	s.want("drains when a protection has ended", s.plan(time.Hour).Groups[0].Drains, 1)
	s.must(t, group("web", 0, 0, 1))
	s.step(0)
	s.want("instances at maxSize 1", len(s.in(fsm.Running)), 1)
}

func TestGrowingDoesNotWaitForADrain(t *testing.T) {
	s := newScene(t, group("web", 5, 1, 5))
	s.step(0)
	s.settle()
	for _, size := range []int{1, 5} {
		s.must(t, fsm.SetDesired{Group: "web", To: size})
		s.step(0)
	}
	s.want("draining", len(s.in(fsm.Draining)), 4)
	s.want("planned", len(s.in(fsm.Planned)), 4)
}

func TestAScaleInRecordsTheSessionsThatItEnds(t *testing.T) {
	if got := causesOfScaleIn(t, true); got != "scale-in: desired is 1 | scale-in: desired is 1; ends 1 active session" {
		t.Errorf("the causes are %q", got)
	}
	if got := causesOfScaleIn(t, false); got != "scale-in: desired is 1 | scale-in: desired is 1" {
		t.Errorf("in a group that is no longer sticky, the causes are %q", got)
	}
}

// causesOfScaleIn stops two of three instances, of which two have a session.
func causesOfScaleIn(t *testing.T, staysSticky bool) string {
	sticky := group("web", 3, 1, 5)
	sticky.Group.Service = &fsm.Service{Stickiness: fsm.Stickiness{Strategy: fsm.StickyTable}}
	s := newScene(t, sticky)
	s.step(0)
	s.settle()
	for k, i := range s.in(fsm.Running) {
		s.must(t, fsm.ReportInstances{Node: i.Node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{
			{ID: i.ID, Address: fmt.Sprintf("127.0.0.1:%d", 20000+k), Incarnation: 1},
		}})
	}

	anna, ben := affinity.KeyOf("anna"), affinity.KeyOf("ben")
	s.must(t, fsm.OnSessions(affinity.AssignSessions{Group: "web", Keys: append(anna[:], ben[:]...)}))
	if !staysSticky {
		sticky.Group.Service = &fsm.Service{}
		s.must(t, sticky)
	}
	s.must(t, fsm.SetDesired{Group: "web", To: 1})
	s.step(0)

	var causes []string
	for _, a := range s.State().Activities.Prefix("web/") {
		if a.Type == fsm.ActivityDrained {
			causes = append(causes, a.Cause)
		}
	}
	return strings.Join(causes, " | ")
}

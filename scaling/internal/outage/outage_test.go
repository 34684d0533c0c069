package outage_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/internal/outage"
)

// shop rolls out a new version of web, which runs on n1. Its database db runs on n2, and n3 is empty.
type shop struct {
	*fsmtest.Cluster
	now      time.Time
	tracker  outage.Tracker
	symptoms map[string]outage.Symptoms
}

func newShop(oldLinks ...fsm.Link) *shop {
	s := &shop{Cluster: fsmtest.New(), now: time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC), symptoms: map[string]outage.Symptoms{}}
	s.Clock = func() time.Time { return s.now }
	s.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	for _, name := range []string{"n1", "n2", "n3"} {
		s.Node(fsm.Node{Name: name, PrivateInstances: new(true)})
	}

	s.deploy("db", "1", &fsm.Service{Internal: &fsm.InternalListener{}})
	s.Run("db", "db-1", "n2", fsmtest.Address, fsm.Healthy)
	s.deploy("web", "1", &fsm.Service{}, oldLinks...)
	s.Run("web", "web-1", "n1", fsmtest.Address, fsm.Healthy)

	first := s.State().LastRollout("web")
	s.Must(fsm.AdvanceRollout{Group: "web", Term: fsmtest.Term, Revision: first.Revision, State: fsm.RolloutSucceeded})
	s.deploy("web", "2", &fsm.Service{}, fsm.Link{Group: "db"})
	return s
}

func (s *shop) deploy(name, version string, service *fsm.Service, links ...fsm.Link) {
	s.Must(fsm.PutTemplate{Template: fsm.Template{Name: name, Driver: "process", Command: fsm.SampleCommand, Args: []string{version}, Links: links}})
	s.Must(fsm.PutGroup{Group: fsm.Group{Name: name, Template: name, MinSize: 1, MaxSize: 2, Desired: 1, Service: service}})
}

// observe lets a second pass, and returns the outage of web.
func (s *shop) observe(silent ...string) outage.Outage {
	s.now = s.now.Add(time.Second)
	return s.tracker.Observe(s.State(), s.now, silent, func(group string) outage.Symptoms { return s.symptoms[group] })["web"]
}

func TestCauses(t *testing.T) {
	const linkFails = "the linked group db was failing"
	db := fsm.Link{Group: "db"}

	for name, tt := range map[string]struct {
		observe func() outage.Outage
		want    string
	}{
		"all is well":                   {func() outage.Outage { return newShop(db).observe() }, ""},
		"its node is silent":            {func() outage.Outage { return newShop(db).observe("n1") }, "node n1 was not responding"},
		"the database's node is silent": {func() outage.Outage { return newShop(db).observe("n2") }, "node n2 was not responding"},
		"another node is silent":        {func() outage.Outage { return newShop(db).observe("n3") }, ""},
		"its node was lost before this leader's term": {func() outage.Outage {
			s := newShop(db)
			s.Must(fsm.NodeDown{Node: "n1", Incarnation: 1, Term: fsmtest.Term})
			return s.observe()
		}, "node n1 was not responding"},
		"the database is down": {func() outage.Outage {
			s := newShop(db)
			s.Report("db-1", fsm.Failed, "")
			return s.observe()
		}, linkFails},
		"only the new version needs that database": {func() outage.Outage {
			s := newShop()
			s.Report("db-1", fsm.Failed, "")
			return s.observe()
		}, ""},
		"the database fails only the new version's requests": {func() outage.Outage {
			s := newShop(db)
			s.symptoms = map[string]outage.Symptoms{"db": {Fails: true}, "web": {Fails: true}}
			return s.observe()
		}, ""},
		"the database fails both versions' requests": {func() outage.Outage {
			s := newShop(db)
			s.symptoms = map[string]outage.Symptoms{"db": {Fails: true}, "web": {Fails: true, OldFails: true}}
			return s.observe()
		}, linkFails},
	} {
		if got := tt.observe().Cause; got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}

func TestAnOutageFromItsStartUntilItIsForgotten(t *testing.T) {
	s := newShop(fsm.Link{Group: "db"})
	want := func(when string, hasHurt, failsOld bool) {
		t.Helper()
		if o := s.observe(); o.Cause == "" || o.HasHurt != hasHurt || o.FailsOld != failsOld {
			t.Errorf("%s: got %+v", when, o)
		}
	}

	s.Report("db-1", "", fsm.Unhealthy)
	want("before any error", false, false)

	s.symptoms["web"] = outage.Symptoms{Fails: true}
	want("with errors of an unknown version", true, false)

	s.symptoms["web"] = outage.Symptoms{Fails: true, OldFails: true}
	want("with errors of the old version", true, true)

	s.symptoms["web"] = outage.Symptoms{Fails: true}
	want("while the comparison is inconclusive", true, true)

	s.Report("db-1", "", fsm.Healthy)
	want("after the database's return", true, false)

	s.now = s.now.Add(outage.Linger)
	if o := s.observe(); o != (outage.Outage{}) {
		t.Errorf("it is remembered too long: %+v", o)
	}
}

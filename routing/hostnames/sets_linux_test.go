package hostnames_test

import (
	"context"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// The relay of the set db in project shop.
const setRelay = "shop.db"

var roleCheck = &fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/primary"}

// withSet adds the members db1 and db2, of which db1 serves, and returns their addresses.
func (s *scene) withSet() (db1, db2 string) {
	s.Node(fsm.Node{Name: "n2"})
	db1, _ = s.listen("127.0.0.1:0")
	db2, _ = s.listen("127.0.0.1:0")
	s.RunMember("db1", "n1", db1, roleCheck)
	s.RunMember("db2", "n2", db2, roleCheck)
	s.ReportTraffic("db1", fsm.CheckPassing)
	return db1, db2
}

// wantReset checks whether a relay is told to reset its connections with a label.
func (s *scene) wantReset(relay, label string, want bool) {
	s.t.Helper()
	patience := 600 * time.Millisecond // two looks at the state
	if want {
		patience = 30 * time.Second
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()

	isReset := false
	s.service.Directory().Guard(ctx, relay, label, func() int { isReset = true; return 1 })
	if isReset != want {
		s.t.Errorf("relay %s resets %s: %t, want %t", relay, label, isReset, want)
	}
}

func TestTheNameOfASetFollowsTheTrafficCheck(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	db1, db2 := s.withSet()
	g, _ := s.State().Groups.Get("shop-db1")
	if got := s.State().NamesFor(g, &fsm.Template{})["db"]; got != setRelay {
		t.Fatalf("the name leads to the relay %q", got)
	}

	wantPorts := s.watch(setRelay)
	wantPorts(5432)
	s.wantDials(setRelay, 5432, db1)
	s.wantDials("shop-db2", 5432, db2) // although it fails its check
	s.wantReset(setRelay, "db1,n1,"+db1, false)

	s.ReportTraffic("db2", fsm.CheckPassing)
	s.wantDials(setRelay, 5432, db2)
	s.wantReset(setRelay, "db1,n1,"+db1, true)
	s.wantReset("shop-db1", "db1,n1,"+db1, false)

	s.ReportTraffic("db1", fsm.CheckFailing)
	s.ReportTraffic("db2", fsm.CheckFailing)
	wantPorts()
	s.wantDials(setRelay, 5432, "")
}

func TestANodeTrustsItsOwnFailingCheck(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	db1, _ := s.withSet()

	s.failsHere.Store("db1")
	s.watch(setRelay)(5432) // no change of the state would reopen it
	s.wantDials(setRelay, 5432, "")
	s.wantDials("shop-db1", 5432, db1)
	s.wantReset(setRelay, "db1,n1,"+db1, true)
}

func TestAnUnconfirmedStateResetsNothing(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.Unconfirmed.Store(true)
	s.wantReset(setRelay, "db1,n1,127.0.0.1:1", false)
}

func TestACutOffNodeResetsOnlyASilentMember(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	off := harness.SilentAddr(t)
	s.Node(fsm.Node{Name: "n2", API: off})
	s.RunMember("db2", "n2", off, roleCheck)
	s.ReportTraffic("db2", fsm.CheckPassing)

	s.stale.Store(int64(time.Minute))
	s.wantReset(setRelay, "db2,n2,"+off, true)

	s.Node(fsm.Node{Name: "n3", API: s.proxy})
	s.RunMember("db3", "n3", s.proxy, roleCheck)
	s.ReportTraffic("db3", fsm.CheckPassing)
	s.wantReset(setRelay, "db3,n3,"+s.proxy, false)
}

package hostnames_test

import (
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// runWithFurtherPort runs an hour-old container that declares the main port 5432 and the port 4568, and listens on both. It
// returns the address of the second, and the counts of their connections.
func (s *scene) runWithFurtherPort(g fsm.Group) (further string, toMain, toFurther *atomic.Int64) {
	s.Clock = func() time.Time { return time.Now().Add(-time.Hour) }
	s.group(g, nil)
	main, toMain := s.listen("127.0.0.1:0")
	further, toFurther = s.listen("127.0.0.1:0")
	s.Run(g.Name, "01A", "n1", main, fsm.Healthy) // it has no check

	ports := fsm.PublishedPorts{
		{Container: 4568, Node: int(netip.MustParseAddrPort(further).Port())},
		{Container: 5432, Node: int(netip.MustParseAddrPort(main).Port())},
	}
	s.Must(fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "01A", Address: main, Ports: &ports}}})
	return further, toMain, toFurther
}

// A probe would have opened these ports at once, because they accept connections from the start.
func TestAPortThatCanBeListedIsNotProbed(t *testing.T) {
	s := newScene(t)
	further, toMain, toFurther := s.runWithFurtherPort(fsm.Group{Name: "shop-db", Project: "shop", AllPorts: true})
	wantPorts := s.watch("shop-db")
	wantPorts()

	s.ReportListening("01A", &fsm.Listening{Ports: []int{4568}})
	wantPorts(4568)
	s.ReportListening("01A", &fsm.Listening{Ports: []int{5432}})
	wantPorts(4568, 5432) // the next transfer need not wait for a list

	if n := toMain.Load() + toFurther.Load(); n > 0 {
		t.Errorf("the ports got %d connections", n)
	}
	s.wantDials("shop-db", 4568, further)
}

func TestAPortIsProbedWithoutAList(t *testing.T) {
	for name, c := range map[string]struct {
		allPorts bool
		problem  string
		stale    time.Duration
	}{
		"without allPorts":     {},
		"a list that is short": {allPorts: true, problem: "the node cannot read /proc"},
		"without a leader":     {allPorts: true, stale: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene(t)
			s.stale.Store(int64(c.stale))
			s.runWithFurtherPort(fsm.Group{Name: "shop-db", Project: "shop", AllPorts: c.allPorts})
			s.ReportListening("01A", &fsm.Listening{Problem: c.problem})
			s.watch("shop-db")(4568, 5432)
		})
	}
}

func TestFurtherPortsOfAMemberOpenAtOnce(t *testing.T) {
	s := newScene(t)
	member := fsm.Group{Name: "shop-db1", Project: "shop", Set: "db", AllPorts: true, MinSize: 1, Desired: 1}
	further, toMain, toFurther := s.runWithFurtherPort(member)

	s.watch("shop-db1")(4568)
	s.watch("shop.db")()
	if n := toMain.Load() + toFurther.Load(); n > 0 {
		t.Errorf("the ports got %d connections", n)
	}
	s.wantDials("shop-db1", 4568, further)
}

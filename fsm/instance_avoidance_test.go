package fsm_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// goldenAvoidance is an entry with an avoidance that has ended early.
func goldenAvoidance(t *testing.T, index uint64) fsm.LogEntry {
	return entryOf(t, index,
		fsm.ReportInstances{Node: "alone", NodeIncarnation: 1, Reports: []fsm.InstanceReport{
			{ID: "01OUTAGE", State: fsm.Starting},
			{ID: "01OUTAGE", State: fsm.Running, Health: fsm.Healthy},
		}},
		fsm.AvoidInstances{Term: 1, Begin: []string{"01OUTAGE", "unknown"}},
		fsm.AvoidInstances{Term: 1, End: []string{"01OUTAGE"}, Cause: "the group is overloaded"},
	)
}

// slowFleet is the sticky group "web" with the instances i0, i1 and so on.
type slowFleet struct {
	*fsmtest.Cluster
	now      time.Time
	sessions int
}

func newSlowFleet(instances int) *slowFleet {
	f := &slowFleet{Cluster: fsmtest.New(), now: start}
	f.Clock = func() time.Time { return f.now }
	f.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	f.Node(fsm.Node{Name: "n1"})
	f.Group("web", &fsm.Service{Hosts: []string{"web.test"}, Stickiness: fsm.Stickiness{Strategy: fsm.StickyTable}})
	for n := range instances {
		f.Run("web", fmt.Sprint("i", n), "n1", fsmtest.Address, fsm.Healthy)
	}
	return f
}

func (f *slowFleet) avoid(ids ...string) { f.Must(fsm.AvoidInstances{Term: fsmtest.Term, Begin: ids}) }

// open begins n sessions, and counts them by instance.
func (f *slowFleet) open(n int) map[string]int {
	counts := map[string]int{}
	for range n {
		f.sessions++
		counts[f.instanceOf(f.sessions)]++
	}
	return counts
}

func (f *slowFleet) instanceOf(session int) string {
	assign := affinity.AssignSessions{Group: "web", Keys: keysOf(key{0: byte(session >> 8), 1: byte(session)})}
	return f.Must(fsm.OnSessions(assign)).Value.([]affinity.Assignment)[0].Instance
}

func TestWhereNewSessionsGoBesideASlowInstance(t *testing.T) {
	for name, c := range map[string]struct {
		then func(f *slowFleet)
		want map[string]int
	}{
		"to its peers": {func(*slowFleet) {}, map[string]int{"i1": 6, "i2": 6}},
		"in turn while it is tried": {func(f *slowFleet) {
			f.open(100)
			f.now = f.now.Add(fsm.AvoidFor)
		}, map[string]int{"i0": 4, "i1": 4, "i2": 4}},
		"to the least loaded after that": {func(f *slowFleet) {
			f.open(100)
			f.now = f.now.Add(2 * fsm.AvoidFor)
		}, map[string]int{"i0": 12}},
		"in turn after an early end": {func(f *slowFleet) {
			f.Must(fsm.AvoidInstances{Term: fsmtest.Term, End: []string{"i0"}})
		}, map[string]int{"i0": 4, "i1": 4, "i2": 4}},
		"in turn although it is marked again too soon": {func(f *slowFleet) {
			f.now = f.now.Add(fsm.AvoidFor + fsm.TryFor - time.Second)
			f.avoid("i0")
		}, map[string]int{"i0": 4, "i1": 4, "i2": 4}},
		"to it when it is more than a third": {func(f *slowFleet) {
			f.Report("i2", "", fsm.Unhealthy)
		}, map[string]int{"i0": 6, "i1": 6}},
		"to it when only a later mark counts": {func(f *slowFleet) {
			f.now = f.now.Add(time.Second)
			f.avoid("i1")
		}, map[string]int{"i0": 6, "i2": 6}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newSlowFleet(3)
			f.open(3)
			f.avoid("i0")

			c.then(f)
			if got := f.open(12); !maps.Equal(got, c.want) {
				t.Errorf("got %v, want %v", got, c.want)
			}
			if got := f.instanceOf(1); got != "i0" {
				t.Errorf("its own session has moved to %s", got)
			}
		})
	}
}

// A node that has read a snapshot has no cached status of the slots, and must place sessions like one that has.
func TestAnAvoidanceSurvivesASnapshotAndARestore(t *testing.T) {
	for name, load := range map[string]func(to *slowFleet, s *fsm.State){
		"snapshot": func(to *slowFleet, s *fsm.State) {
			read, err := fsm.ReadSnapshot(strings.NewReader(dumpAll(t, s)))
			must(t, err)
			to.Replace(read)
		},
		"restore": func(to *slowFleet, s *fsm.State) {
			for cmd := range s.RestoreCommands() {
				to.Must(cmd)
			}
		},
	} {
		source, other := newSlowFleet(3), newSlowFleet(3)
		source.avoid("i0")
		source.open(10)
		load(other, source.State())
		other.sessions = source.sessions

		for _, wantAtSlow := range []int{0, 2} {
			want, got := source.open(6), other.open(6)
			if !maps.Equal(got, want) || got["i0"] != wantAtSlow {
				t.Errorf("%s: got %v, want %v with %d at i0", name, got, want, wantAtSlow)
			}
			source.now, other.now = start.Add(fsm.AvoidFor), start.Add(fsm.AvoidFor)
		}
	}
}

func TestTheHistoryOmitsRepeatedAvoidances(t *testing.T) {
	f := newSlowFleet(3)
	avoidAfter := func(d time.Duration) {
		f.now = f.now.Add(d)
		f.avoid("i0")
	}
	avoidAfter(0)
	avoidAfter(fsm.AvoidFor + fsm.TryFor)
	f.Must(fsm.AvoidInstances{Term: fsmtest.Term, End: []string{"i0", "i1"}})
	avoidAfter(fsm.TryFor)
	avoidAfter(time.Hour)

	var got []string
	for _, a := range f.State().Activities.Backward("web/") {
		if strings.HasSuffix(a.Type, "avoided") {
			got = append(got, fmt.Sprint(a.Type, " after ", a.At.Sub(start)))
		}
	}
	if want := []string{"avoided after 1h5m0s", "avoided after 5m0s", "not_avoided after 4m0s", "avoided after 0s"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAnAvoidanceIsFencedAndEndsWithADrain(t *testing.T) {
	f := newSlowFleet(3)
	f.avoid("i0")
	if _, err := f.Propose(t.Context(), fsm.AvoidInstances{Term: fsmtest.Term + 1, End: []string{"i0"}}); err == nil {
		t.Error("the command of another term was applied")
	}

	f.Drain("i0", fsm.Healthy)
	if i, _ := f.State().Instances.Get("i0"); i.IsAvoided(f.now) {
		t.Error("a draining instance is still avoided")
	}
}

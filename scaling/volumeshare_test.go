package scaling_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

func newOverlapWorld(t *testing.T) *volumeWorld {
	w := &volumeWorld{world: newWorld(t, 1, fsm.Update{}, func(w *world) { w.mounts = []fsm.VolumeMount{{Name: "data", Overlap: true}} })}
	w.home = w.volumes().Node
	w.reportVolume("")
	return w
}

func TestOverlappingVersionsLeaveNoGap(t *testing.T) {
	for behaviour, ends := range map[string]fsm.RolloutState{good: fsm.RolloutSucceeded, exits: fsm.RolloutRolledBack, diesLate: fsm.RolloutRolledBack} {
		w := newOverlapWorld(t)
		w.deploy(behaviour)
		w.prepare("")
		w.until(ends)

		if behaviour != diesLate {
			w.want("fewest healthy instances", w.fewest, 1)
		}
		for _, i := range w.living() {
			wantSame(t, "node", i.Node, w.home)
		}
	}
}

func TestAnOverlapDoesNotChaseADrain(t *testing.T) {
	w := newOverlapWorld(t)
	only := w.only()
	w.must(t, fsm.DrainNode{Node: w.home, Drain: true})
	w.keeps(only, time.Minute)
}

// sharingScene has the group site, which shares a volume, and its guest front. Only node "large" fits both.
func sharingScene(t *testing.T) *scene {
	s := newScene(t, node("large", "a", 40))
	for _, put := range []struct {
		name  string
		mount fsm.VolumeMount
	}{{"site", fsm.VolumeMount{Name: "data", Shared: true}}, {"front", fsm.VolumeMount{Name: "data", Owner: "site"}}} {
		version, g := template(put.name, 15), group(put.name, 1, 1, 1)
		version.Template.Volumes, g.Group.Template = []fsm.VolumeMount{put.mount}, put.name
		s.must(t, version, g)
	}
	return s
}

func (s *scene) nodesOf(state fsm.InstanceState) string {
	var list []string
	for _, name := range []string{"site", "front"} {
		for _, i := range s.State().InstancesOf(name) {
			if i.State == state {
				list = append(list, name+" on "+i.Node)
			}
		}
	}
	return strings.Join(list, ", ")
}

func (s *scene) reportGroup(group string, states ...fsm.InstanceState) {
	for _, state := range states {
		for id, i := range s.State().InstancesOf(group) {
			if !i.State.Terminal() {
				s.Report(id, state, fsm.Healthy)
			}
		}
	}
}

func TestAGuestFollowsItsOwner(t *testing.T) {
	s := sharingScene(t)
	s.step(0)
	wantSame(t, "first launches", s.nodesOf(fsm.Planned), "site on large")
	s.step(time.Minute)
	wantSame(t, "the guest's rollout", s.State().LastRollout("front").Waiting, "it waits until group site has started on volume site/data")

	s.ReportVolumes("site", "")
	s.reportGroup("site", fsm.Starting, fsm.Running)
	s.step(time.Minute)
	wantSame(t, "next launches", s.nodesOf(fsm.Planned), "front on large")
	s.reportGroup("front", fsm.Starting, fsm.Running)

	s.must(t, node("other", "a", 20), node("next", "a", 40))
	if _, err := s.Propose(t.Context(), fsm.MoveVolumes{Group: "site", To: "other"}); err == nil {
		t.Error("the volume moves to a node that fits only one of its groups")
	}
	s.must(t, fsm.MoveVolumes{Group: "site", To: "next"})
	s.must(t, fsm.FreezeVolumes{MoveAttempt: s.MoveAttempt("site")})
	s.step(time.Minute)
	wantSame(t, "stopped for the move", s.nodesOf(fsm.Draining), "site on large, front on large")

	s.reportGroup("site", fsm.Stopping, fsm.Stopped)
	s.reportGroup("front", fsm.Stopping, fsm.Stopped)
	s.must(t, fsm.SwitchVolumes{MoveAttempt: s.MoveAttempt("site")})
	s.step(time.Minute)
	wantSame(t, "after the move", s.nodesOf(fsm.Planned), "site on next, front on next")
}

func TestACrashOutlivesLaterDeploysForADay(t *testing.T) {
	w := newWorld(t, 12, fsm.Update{})
	crashed := w.living()[0]
	w.report(fsm.Failed, "", "exit status 1", crashed)
	w.deploy(good)
	w.until(fsm.RolloutSucceeded)

	for _, c := range []struct {
		after  time.Duration
		isKept bool
	}{{23 * time.Hour, true}, {2 * time.Hour, false}} {
		w.now = w.now.Add(c.after)
		w.run(2 * time.Second)
		wantSame(t, "the crash is kept", w.State().Instances.Has(crashed.ID), c.isKept)
		w.want("stopped rows", len(w.in(fsm.Stopped)), 0)
	}
}

func wantSame[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

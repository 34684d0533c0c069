package fsm_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// volumeCluster is three nodes and a group db whose instance "first" is healthy on volume data on n1.
type volumeCluster struct{ *holder }

func dbTemplate(arg string, mounts ...fsm.VolumeMount) fsm.PutTemplate {
	return fsm.PutTemplate{Template: fsm.Template{Name: "db", Driver: fsm.DriverDocker, Image: "postgres", Args: []string{arg}, Volumes: mounts}}
}

func dbGroup() fsm.PutGroup {
	return fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db", MaxSize: 1, Desired: 1}}
}

var dataMount = fsm.VolumeMount{Name: "data", Path: "/data"}

func registerNode(name string, incarnation uint64) fsm.RegisterNode {
	return fsm.RegisterNode{Node: fsm.Node{Name: name, Incarnation: incarnation, Drivers: []string{"process", fsm.DriverDocker}}}
}

func nodeDown(name string) fsm.NodeDown { return fsm.NodeDown{Node: name, Incarnation: 1, Term: 1} }

func launchDB(id, node string) fsm.LaunchInstances {
	return fsm.LaunchInstances{Group: "db", Term: 1, Launches: []fsm.Launch{{ID: id, Node: node}}}
}

func reportStates(node, id string, states ...fsm.InstanceState) fsm.ReportInstances {
	c := fsm.ReportInstances{Node: node, NodeIncarnation: 1}
	for _, state := range states {
		r := fsm.InstanceReport{ID: id, State: state}
		if state == fsm.Running {
			r.Health = fsm.Healthy
		}
		c.Reports = append(c.Reports, r)
	}
	return c
}

func endRollout(state fsm.RolloutState) fsm.AdvanceRollout {
	return fsm.AdvanceRollout{Group: "db", Term: 1, Revision: fsm.AnyRevision, State: state}
}

func emptyVolumeCluster(t *testing.T) volumeCluster {
	c := volumeCluster{&holder{t: t, m: fsm.NewMachine()}}
	c.must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel}, fsm.RecordLeader{Node: "n1", Term: 1},
		registerNode("n1", 1), registerNode("n2", 1), registerNode("n3", 1))
	return c
}

func newVolumeCluster(t *testing.T) volumeCluster {
	c := emptyVolumeCluster(t)
	c.must(dbTemplate("1", dataMount), dbGroup(), launchDB("first", "n1"))
	c.must(c.found("n1", ""), reportStates("n1", "first", fsm.Starting, fsm.Running), endRollout(fsm.RolloutSucceeded))
	return c
}

func (c volumeCluster) set() *fsm.VolumeSet {
	c.t.Helper()
	vs, err := c.m.State().VolumeSets.Lookup("db")
	must(c.t, err)
	return vs
}

func (c volumeCluster) data() fsm.Volume { return c.set().Volumes[0] }

// found is a node's report about the current copy of the first volume.
func (c volumeCluster) found(node, problem string) fsm.ReportVolumes {
	v := c.data()
	return fsm.ReportVolumes{Node: node, NodeIncarnation: 1, Reports: []fsm.VolumeReport{{Group: "db", ID: v.ID, Generation: v.Generation, Problem: problem}}}
}

func (c volumeCluster) attempt() fsm.MoveAttempt {
	m := c.set().Move
	return fsm.MoveAttempt{Group: "db", Generation: m.Generation, Attempt: m.Attempt}
}

func (c volumeCluster) stop(id, node string) {
	c.t.Helper()
	c.must(fsm.StopInstances{Instances: []string{id}}, reportStates(node, id, fsm.Stopped))
}

// freeze begins a move to a node, and takes it to where the instance has stopped.
func (c volumeCluster) freeze(id, from, to string) fsm.MoveAttempt {
	c.t.Helper()
	c.must(fsm.MoveVolumes{Group: "db", To: to})
	c.must(fsm.FreezeVolumes{MoveAttempt: c.attempt()})
	c.stop(id, from)
	return c.attempt()
}

func (c volumeCluster) refuses(cmd fsm.Command, why string) {
	c.t.Helper()
	if err := c.ask("admin", cmd); err == nil || !strings.Contains(err.Error(), why) {
		c.t.Errorf("%s: %v, want an error with %q", cmd.Name(), err, why)
	}
}

// is compares a summary of the set: the node, each volume's state, and the copies.
func (c volumeCluster) is(want string) {
	c.t.Helper()
	vs := c.set()
	have := []string{"on " + vs.Node + ":"}
	for _, v := range vs.Volumes {
		have = append(have, fmt.Sprintf("%s %s attached=%t", v.Name, v.State, v.Attached))
	}
	for _, o := range vs.Copies {
		have = append(have, fmt.Sprintf("copy on %s deleting=%t", o.Node, o.Deleting))
	}
	if got := strings.Join(have, " "); got != want {
		c.t.Errorf("the volumes are %q, want %q", got, want)
	}
}

func (c volumeCluster) instanceIs(id string, want fsm.InstanceState) {
	c.t.Helper()
	i, err := c.m.State().Instances.Lookup(id)
	must(c.t, err)
	if i.State != want {
		c.t.Errorf("instance %s is %s, want %s", id, i.State, want)
	}
}

func (c volumeCluster) restore(s *fsm.State) {
	c.t.Helper()
	c.must(restoreCommands(s, 2)...)
}

const readyOnN1 = "on n1: data ready attached=true"

func TestBadVolumeMounts(t *testing.T) {
	for want, mounts := range map[string][]fsm.VolumeMount{
		"as its owner":              {{Name: "other/data", Path: "/d"}},
		"volumes[0].name":           {{Name: "..", Path: "/d"}},
		"is required":               {{Name: "data"}},
		"must be an absolute path":  {{Name: "data", Path: "/d/../../etc"}},
		"must not be in or above":   {{Name: "data", Path: "/"}},
		"/run/paceline-secrets":     {{Name: "data", Path: "/run"}},
		"options are not supported": {{Name: "data", Path: "/d:ro"}},
		"is used twice":             {{Name: "data", Path: "/a"}, {Name: "data", Path: "/b"}},
		"overlaps":                  {{Name: "a", Path: "/d"}, {Name: "b", Path: "/d"}},
		"at most 16":                make([]fsm.VolumeMount, fsm.MaxMountedVolumes+1),
	} {
		emptyVolumeCluster(t).refuses(dbTemplate("1", mounts...), want)
	}
}

func TestAGroupWithVolumesHasOneInstance(t *testing.T) {
	for field, change := range map[string]func(*fsm.Group){
		"maxSize":          func(g *fsm.Group) { g.MaxSize = 2 },
		"everyNode":        func(g *fsm.Group) { g.EveryNode = true },
		"update.canary":    func(g *fsm.Group) { g.Update.Canary, g.Service = []int{10}, &fsm.Service{} },
		"update.blueGreen": func(g *fsm.Group) { g.Update.BlueGreen = true },
		"update.maxSurge":  func(g *fsm.Group) { g.Update.MaxSurge = new(1) },
	} {
		put := dbGroup()
		change(&put.Group)
		newVolumeCluster(t).refuses(put, field)

		c := emptyVolumeCluster(t)
		c.must(dbTemplate("1", dataMount))
		c.refuses(put, field)
	}

	c := newVolumeCluster(t)
	c.must(dbTemplate("2", dataMount), dbGroup(), fsm.StopInstances{Instances: []string{"first"}})
	c.refuses(launchDB("second", "n1"), "have not terminated")
	c.must(reportStates("n1", "first", fsm.Stopped))
	c.refuses(launchDB("second", "n2"), "has its volumes on node n1")
	c.must(launchDB("second", "n1"), fsm.StartRun{Group: "db", Command: []string{"ls"}})
	c.refuses(fsm.PlaceRun{Group: "db", Run: 1, Term: 1, ID: "run", Node: "n2"}, "has its volumes on node n1")
}

func TestDroppingOrRemountingAVolumeNeedsTheFlag(t *testing.T) {
	for why, mounts := range map[string][]fsm.VolumeMount{
		"does not mount volume db/data": nil,
		"at /other instead of /data":    {{Name: "data", Path: "/other"}},
	} {
		c := newVolumeCluster(t)
		c.must(dbTemplate("2", mounts...))
		c.refuses(dbGroup(), why)
		c.refuses(fsm.ApplyDescriptions{Groups: []fsm.PutGroup{dbGroup()}}, why)
		c.refuses(fsm.StartRun{Group: "db", Version: 2, Command: []string{"ls"}}, why)

		allowed := dbGroup()
		allowed.ChangeVolumes = true
		c.must(allowed)
		c.is(fmt.Sprintf("on n1: data ready attached=%t", mounts != nil))
		c.refuses(endRollout(fsm.RolloutRollingBack), "has other volumes")
	}

	c := emptyVolumeCluster(t)
	c.must(dbTemplate("1"), dbGroup(), endRollout(fsm.RolloutSucceeded), dbTemplate("2", dataMount), dbGroup())
	c.refuses(fsm.RollBackGroup{Group: "db"}, "does not mount")
	c.must(endRollout(fsm.RolloutSucceeded))
	c.refuses(fsm.RollBackGroup{Group: "db"}, "does not mount")
	c.must(fsm.RollBackGroup{Group: "db", ChangeVolumes: true})
}

func TestNoAutomaticRollbackOnceHealthyOnTheData(t *testing.T) {
	for _, wasHealthy := range []bool{false, true} {
		c := newVolumeCluster(t)
		c.must(dbTemplate("2", dataMount), dbGroup())
		c.stop("first", "n1")
		c.must(launchDB("second", "n1"), reportStates("n1", "second", fsm.Starting))
		if !wasHealthy {
			c.must(endRollout(fsm.RolloutRollingBack))
			continue
		}

		c.must(reportStates("n1", "second", fsm.Running))
		c.refuses(endRollout(fsm.RolloutRollingBack), "may have converted")
		c.must(endRollout(fsm.RolloutSucceeded))
		c.refuses(fsm.AdvanceWatch{Group: "db", Term: 1, Revision: fsm.AnyRevision, State: fsm.WatchComparing}, "may have converted")
		c.must(fsm.RollBackGroup{Group: "db"})
	}
}

func TestAVolumeOutlivesItsGroup(t *testing.T) {
	c := newVolumeCluster(t)
	id, remove := c.data().ID, fsm.DeleteVolume{Group: "db", Volume: "data"}
	c.refuses(remove, "is attached")
	c.must(fsm.DeleteGroup{Group: "db"})
	c.refuses(remove, "is in use")
	c.stop("first", "n1")
	c.must(fsm.RemoveGroup{Group: "db"}, dbTemplate("2"))
	c.is(readyOnN1)

	adopting := dbGroup()
	adopting.AdoptData = true
	c.refuses(adopting, "does not mount")
	c.must(dbTemplate("3", dataMount), adopting)
	if c.data().ID != id {
		t.Error("the new group has another volume")
	}

	gone := c.found("n1", "")
	gone.Reports[0].Deleted = true
	c.must(gone)
	c.is(readyOnN1)

	c.must(fsm.DeleteGroup{Group: "db"}, fsm.RemoveGroup{Group: "db"}, remove)
	c.is("on : copy on n1 deleting=true")
	c.must(gone)
	if c.m.State().VolumeSets.Has("db") {
		t.Error("the row of a deleted volume stays")
	}
}

func TestATokenCannotTakeVolumesByCreatingTheirGroupAgain(t *testing.T) {
	c := emptyVolumeCluster(t)
	theirs, ours, g := dbTemplate("1", dataMount), dbTemplate("1", dataMount), dbGroup()
	theirs.Template.Name, g.Group.Template = "postgres", "postgres"
	c.must(fsm.CloseCluster{Key: public(100)}, token("ci", 1, "db"), token("web", 2, "web"), theirs, ours, g,
		fsm.DeleteGroup{Group: "db"}, fsm.RemoveGroup{Group: "db"})

	for actor, cmd := range map[string]fsm.Command{"ci": dbGroup(), "web": fsm.DeleteVolume{Group: "db", Volume: "data"}} {
		if err := c.ask(c.actor(actor), cmd); fsm.KindOf(err) != fsm.Forbidden {
			t.Errorf("%s: %v", cmd.Name(), err)
		}
	}
}

func TestAVolumeWaitsForItsNode(t *testing.T) {
	c := newVolumeCluster(t)
	abandon := fsm.AbandonVolume{Group: "db", Volume: "data"}
	c.refuses(abandon, "is ready")
	c.must(nodeDown("n1"), fsm.StopInstances{Instances: []string{"first"}})
	c.instanceIs("first", fsm.Draining)
	c.refuses(fsm.RemoveNode{Node: "n1", Dead: true}, "holds volume db/data")
	c.refuses(fsm.MoveVolumes{Group: "db", To: "n2"}, "which is down")

	old := c.data()
	c.must(abandon, fsm.RemoveNode{Node: "n1"}, launchDB("second", "n2"))
	c.instanceIs("first", fsm.Lost)
	c.is("on n2: data creating attached=true copy on n1 deleting=false")
	if v := c.data(); v.ID == old.ID || v.Replaces != old.ID {
		t.Errorf("%+v takes the place of %+v", v, old)
	}
}

func TestAVolumeWithoutDataLeavesANodeThatIsDown(t *testing.T) {
	c := emptyVolumeCluster(t)
	c.must(dbTemplate("1", dataMount), dbGroup(), launchDB("first", "n1"), reportStates("n1", "first", fsm.Starting))
	late := c.found("n1", "")
	c.must(nodeDown("n1"), launchDB("second", "n2"), late)
	c.instanceIs("first", fsm.Lost)
	c.is("on n2: data creating attached=true copy on n1 deleting=true")
}

func TestAnInstanceThatNoOtherNodeCouldRunOutlastsItsNode(t *testing.T) {
	for name, then := range map[string]fsm.Command{
		"another node fits":  fsm.RegisterNode{Node: fsm.Node{Name: "n4", Incarnation: 1, Zone: "a", Drivers: []string{fsm.DriverDocker}}},
		"the group is freed": dbGroup(),
		"it is told to stop": fsm.StopInstances{Instances: []string{"pinned"}},
		"its node leaves":    fsm.RemoveNode{Node: "n0"},
	} {
		t.Run(name, func(t *testing.T) {
			c := emptyVolumeCluster(t)
			n, g := registerNode("n0", 1), dbGroup()
			n.Node.Zone, g.Group.Zones = "a", []string{"a"}
			c.must(n, dbTemplate("1"), g, launchDB("pinned", "n0"), reportStates("n0", "pinned", fsm.Starting, fsm.Running), nodeDown("n0"))
			c.instanceIs("pinned", fsm.Running)

			c.must(then)
			c.instanceIs("pinned", fsm.Lost)
		})
	}
}

func TestAMissingVolumeIsNeverCreatedAgain(t *testing.T) {
	c := newVolumeCluster(t)
	c.must(c.found("n2", "not here"))
	c.is(readyOnN1)

	c.must(c.found("n1", "no directory"), c.found("n2", ""))
	c.refuses(fsm.AbandonVolume{Group: "db", Volume: "data"}, "still has instance")
	c.stop("first", "n1")
	c.refuses(launchDB("second", "n1"), "is missing: no directory")

	c.must(c.found("n1", ""), launchDB("second", "n1"))
}

func TestAMoveSwitchesOnce(t *testing.T) {
	c := newVolumeCluster(t)
	c.must(fsm.StartRun{Group: "db", Command: []string{"ls"}}, fsm.StartRun{Group: "db", Command: []string{"ls"}},
		fsm.PlaceRun{Group: "db", Run: 1, Term: 1, ID: "run", Node: "n1"}, fsm.MoveVolumes{Group: "db", To: "n2"})
	freeze, commit := fsm.FreezeVolumes{MoveAttempt: c.attempt()}, fsm.SwitchVolumes{MoveAttempt: c.attempt()}
	c.refuses(fsm.MoveVolumes{Group: "db", To: "n3"}, "is moving to node n2")
	c.refuses(commit, "is copying, not frozen")

	c.must(freeze)
	c.refuses(commit, "is waiting, not frozen")
	c.refuses(fsm.PlaceRun{Group: "db", Run: 2, Term: 1, ID: "late", Node: "n1"}, "is moving")

	c.must(fsm.StopRun{Group: "db", Run: 1}, freeze)
	c.refuses(commit, "still has instance first")
	c.stop("first", "n1")
	c.refuses(launchDB("second", "n1"), "is moving")

	stale := c.found("n1", "gone")
	c.must(commit, stale)
	c.is("on n2: data ready attached=true copy on n1 deleting=false")
	c.refuses(fsm.ThawVolumes{MoveAttempt: commit.MoveAttempt}, "has no volume move")
	c.refuses(fsm.CancelVolumeMove{Group: "db"}, "has no volume move")
	c.refuses(launchDB("second", "n1"), "has its volumes on node n2")
	c.must(launchDB("second", "n2"), fsm.DeleteVolume{Group: "db", Volume: "data", Copy: "n1"})
	c.is("on n2: data ready attached=true copy on n1 deleting=true")
}

// Once the source may have been written again, the copy of an earlier attempt must not count.
func TestAnInterruptedMoveCannotSwitch(t *testing.T) {
	for name, interrupt := range map[string]func(volumeCluster){
		"thaw":        func(c volumeCluster) { c.must(fsm.ThawVolumes{MoveAttempt: c.attempt()}) },
		"failure":     func(c volumeCluster) { c.must(fsm.ThawVolumes{MoveAttempt: c.attempt(), Fail: true}) },
		"cancel":      func(c volumeCluster) { c.must(fsm.CancelVolumeMove{Group: "db"}) },
		"target down": func(c volumeCluster) { c.must(nodeDown("n2"), registerNode("n2", 1)) },
		"target gone": func(c volumeCluster) { c.must(fsm.RemoveNode{Node: "n2"}, registerNode("n2", 2)) },
		"source down": func(c volumeCluster) { c.must(nodeDown("n1"), registerNode("n1", 1)) },
		"restore":     func(c volumeCluster) { c.restore(c.m.State()) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newVolumeCluster(t)
			earlier := c.freeze("first", "n1", "n2")
			interrupt(c)
			c.must(launchDB("second", "n1"), reportStates("n1", "second", fsm.Starting))

			later := c.freeze("second", "n1", "n2")
			c.refuses(fsm.SwitchVolumes{MoveAttempt: earlier}, "has no volume move at attempt")
			c.must(fsm.SwitchVolumes{MoveAttempt: later})
		})
	}
}

func TestAMoveStopsItsInstanceFiveTimesAtMost(t *testing.T) {
	c := newVolumeCluster(t)
	c.must(fsm.MoveVolumes{Group: "db", To: "n2"})
	for range 5 {
		c.must(fsm.FreezeVolumes{MoveAttempt: c.attempt()}, fsm.ThawVolumes{MoveAttempt: c.attempt()})
	}
	c.refuses(fsm.FreezeVolumes{MoveAttempt: c.attempt()}, "has no volume move")
}

func TestARestoreKeepsTheLiveVolumes(t *testing.T) {
	c := newVolumeCluster(t)
	saved := c.m.State()
	c.must(fsm.SwitchVolumes{MoveAttempt: c.freeze("first", "n1", "n2")})

	c.restore(saved)
	c.is("on n2: data ready attached=true copy on n1 deleting=false")
	c.instanceIs("first", fsm.Lost)
	c.refuses(launchDB("second", "n1"), "has its volumes on node n2")
	c.must(launchDB("second", "n2"))
}

func TestARestoreStartsNoOtherVersionOnTheData(t *testing.T) {
	c := newVolumeCluster(t)
	saved := c.m.State()
	c.must(dbTemplate("2", dataMount), dbGroup())
	c.stop("first", "n1")
	c.must(launchDB("second", "n1"), reportStates("n1", "second", fsm.Starting, fsm.Running))

	c.restore(saved)
	c.refuses(launchDB("third", "n1"), "is held")
	c.must(fsm.RestartGroup{Group: "db"}, launchDB("third", "n1"))

	c = emptyVolumeCluster(t)
	c.must(dbTemplate("1"), dbGroup())
	saved = c.m.State()
	c.must(dbTemplate("2", dataMount), dbGroup())
	c.restore(saved)
	c.refuses(launchDB("empty", "n1"), "does not mount volume db/data")
}

func TestAStateThatMayBeOlderThanTheDisksNeedsAnAdoption(t *testing.T) {
	for name, setBack := range map[string]func(volumeCluster) volumeCluster{
		"restore into another cluster": func(c volumeCluster) volumeCluster {
			other := emptyVolumeCluster(t)
			other.restore(c.m.State())
			return other
		},
		"forced recovery": func(c volumeCluster) volumeCluster {
			c.must(fsm.RecordLeader{Node: "n1", Term: 1 + fsm.RecoverTermJump})
			return c
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newVolumeCluster(t)
			move := c.freeze("first", "n1", "n2")
			c = setBack(c)
			c.must(c.found("n1", ""))
			c.is("on n1: data missing attached=true copy on n2 deleting=false")
			c.refuses(launchDB("second", "n1"), "a newer copy may exist")

			c.must(fsm.AdoptVolume{Group: "db", Volume: "data", Node: "n2", ID: c.data().ID, Generation: move.Generation}, launchDB("second", "n2"))
			c.is("on n2: data ready attached=true copy on n1 deleting=false")
			c.refuses(fsm.AdoptVolume{Group: "db", Volume: "data", Node: "n1", ID: c.data().ID, Generation: 1}, "is ready")
		})
	}
}

// withGoldenVolumes appends entries with every command about volumes. They need the IDs that Apply makes.
func withGoldenVolumes(t *testing.T, log []fsm.LogEntry) []fsm.LogEntry {
	c := volumeCluster{&holder{t: t, m: fsm.NewMachine()}}
	apply(t, c.m, log)
	add := func(list ...fsm.Command) {
		log = append(log, entryOf(t, uint64(len(log)+1), list...))
		apply(t, c.m, log[len(log)-1:])
	}

	add(registerNode("v1", 1), registerNode("v2", 1), dbTemplate("1", dataMount), dbGroup(), launchDB("01VOLUME", "v1"))
	add(c.found("v1", ""), fsm.StopInstances{Instances: []string{"01VOLUME"}},
		fsm.ReportPrepared{Node: "v1", NodeIncarnation: 1, Group: "db", Release: fsm.Release{Template: "db", Version: 1, Rollout: 1}},
		fsm.MoveVolumes{Group: "db", To: "v2"}, fsm.CancelVolumeMove{Group: "db"}, fsm.MoveVolumes{Group: "db", To: "v2"})
	add(fsm.ThawVolumes{MoveAttempt: c.attempt(), Reason: "interrupted"})
	add(fsm.FreezeVolumes{MoveAttempt: c.attempt()}, fsm.SwitchVolumes{MoveAttempt: c.attempt()})
	add(c.found("v2", "no directory"), fsm.AdoptVolume{Group: "db", Volume: "data", Node: "v1", ID: c.data().ID, Generation: 1})
	add(c.found("v1", "no directory"), fsm.AbandonVolume{Group: "db", Volume: "data"}, fsm.DeleteVolume{Group: "db", Volume: "data", Copy: "v2"})
	add(fsm.BeginRemoval{Node: "v2"})
	return log
}

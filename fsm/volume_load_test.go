package fsm_test

import (
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func dumpedTemplate(arg string, mounts ...fsm.VolumeMount) fsm.PutTemplate {
	put := dbTemplate(arg, append(mounts, dataMount)...)
	put.Template.Backup = &fsm.BackupCommands{Dump: []string{"/dump"}, Restore: []string{"/load"}}
	return put
}

// newDumpedCluster is a [volumeCluster] whose group can load a dump.
func newDumpedCluster(t *testing.T) volumeCluster {
	c := emptyVolumeCluster(t)
	c.must(dumpedTemplate("1"), dbGroup())
	c.serve("first", "n1")
	c.must(endRollout(fsm.RolloutSucceeded))
	return c
}

// serve makes a healthy instance on volumes that are ready.
func (c volumeCluster) serve(id, node string) {
	c.t.Helper()
	c.must(launchDB(id, node))

	ready := fsm.ReportVolumes{Node: node, NodeIncarnation: 1}
	for _, v := range c.set().Volumes {
		ready.Reports = append(ready.Reports, fsm.VolumeReport{Group: "db", ID: v.ID, Generation: v.Generation})
	}
	c.must(ready, reportStates(node, id, fsm.Starting, fsm.Running))
}

func (c volumeCluster) deploy(put fsm.PutTemplate, from, to string) {
	c.t.Helper()
	c.must(put)
	newest, _ := c.m.State().Templates.Get("db")

	next := dbGroup()
	next.Group.Version, next.ChangeVolumes = newest.Version, true
	c.must(next)
	c.stop(from, "n1")
	c.serve(to, "n1")
	c.must(endRollout(fsm.RolloutSucceeded))
}

func (c volumeCluster) commitBackup(attempt string) fsm.CommitBackup {
	return fsm.CommitBackup{Backup: "b", ClusterID: "c", Attempt: attempt, Again: true, Loads: []fsm.PlannedLoad{{Group: "db", Replaces: c.set().DataID()}}}
}

// commitWithState restores a state together with the dump of db.
func (c volumeCluster) commitWithState(saved *fsm.State) {
	c.t.Helper()
	commands := slices.Collect(saved.RestoreCommands())
	c.must(commands[:len(commands)-1]...)

	commit := c.commitBackup("a")
	commit.State, commit.ReplacesState = new(commands[len(commands)-1].(fsm.CommitRestore)), true
	c.must(commit)
}

// restoreDump takes a restore to its end.
func (c volumeCluster) restoreDump(instance string) {
	c.t.Helper()
	c.must(c.commitBackup(instance))
	c.serve(instance, "n1")
	c.must(fsm.FinishLoad{Group: "db", Volumes: c.set().LoadID(), Instance: instance})
}

// runs compares the group's data, and the argument of its version.
func (c volumeCluster) runs(volumeID, arg string) {
	c.t.Helper()
	g, _ := c.m.State().Groups.Get("db")
	version, err := c.m.State().TemplateAt(g.Template, g.Version)
	must(c.t, err)

	v, _ := c.set().Volume("data")
	if vs := c.set(); v.ID != volumeID || version.Args[0] != arg || vs.Held != "" || vs.Loading != "" {
		c.t.Errorf("the group has version %q on %+v, want %q on %s", version.Args[0], vs, arg, volumeID)
	}
}

var (
	rollBackLoad  = fsm.RollBackLoad{Group: "db", Attempt: "a"}
	revertVolumes = fsm.RevertVolumes{Group: "db"}
)

func TestALoadIsRolledBackOrFinished(t *testing.T) {
	c := newDumpedCluster(t)
	live := c.data().ID
	c.must(c.commitBackup("a"))
	c.is("on n1: data creating attached=true copy on n1 deleting=false")
	c.serve("loading", "n1")
	finish := fsm.FinishLoad{Group: "db", Volumes: c.data().ID, Instance: "loading"}

	c.refuses(fsm.RollBackLoad{Group: "db", Attempt: "a", Expired: true}, "is still being restored")
	c.refuses(fsm.RollBackLoad{Group: "db", Attempt: "other"}, "no longer awaits")
	c.refuses(fsm.FinishLoad{Group: "db", Volumes: c.data().ID, Instance: "first"}, "no longer healthy")
	for _, cmd := range []fsm.Command{revertVolumes, fsm.MoveVolumes{Group: "db", To: "n2"}, fsm.DeleteVolume{Group: "db", Volume: "data", Copy: "n1"}} {
		c.refuses(cmd, "is being restored")
	}

	c.must(rollBackLoad)
	c.runs(live, "1")
	c.is(readyOnN1 + " copy on n1 deleting=true")
	c.instanceIs("loading", fsm.Lost)
	c.refuses(finish, "does not await a dump")
	c.refuses(revertVolumes, "has no volumes from before a restore")

	c.restoreDump("a")
	c.refuses(rollBackLoad, "no longer awaits")
}

func TestARollbackKeepsWhatClientsOfAFixedPortMayHaveWritten(t *testing.T) {
	c := newDumpedCluster(t)
	fixed := dumpedTemplate("2")
	fixed.Template.Networking = &fsm.Networking{Port: 5432}
	c.deploy(fixed, "first", "second")

	c.must(c.commitBackup("a"))
	c.serve("loading", "n1")
	c.must(rollBackLoad)
	c.is(readyOnN1 + " copy on n1 deleting=false")
}

func TestWhatALoadIsRolledBackTo(t *testing.T) {
	for name, test := range map[string]struct {
		before, during func(volumeCluster)
		refusal        string
	}{
		"a second attempt": {during: func(c volumeCluster) {
			c.serve("loading", "n1")
			c.must(fsm.ResetLoad{Group: "db", Backup: "b", Attempt: "a"})
		}},
		"a second restore": {during: func(c volumeCluster) {
			c.serve("loading", "n1")
			c.must(c.commitBackup("a"))
		}},
		"a node that goes down": {during: func(c volumeCluster) {
			c.must(nodeDown("n1"))
			c.serve("elsewhere", "n2")
		}},
		"a deploy": {during: func(c volumeCluster) {
			c.serve("loading", "n1")
			c.deploy(dumpedTemplate("2"), "loading", "deployed")
		}},
		"a node that was down": {before: func(c volumeCluster) { c.must(nodeDown("n1")) }, refusal: "has no earlier volumes"},
		"a missing volume":     {before: func(c volumeCluster) { c.must(c.found("n1", "gone")) }, refusal: "has no earlier volumes"},
		"a skipped dump":       {during: func(c volumeCluster) { c.must(fsm.FinishLoad{Group: "db"}) }, refusal: "no longer awaits"},
		"a node that was removed": {
			during: func(c volumeCluster) { c.must(nodeDown("n1"), fsm.RemoveNode{Node: "n1"}) }, refusal: "has no earlier volumes",
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newDumpedCluster(t)
			live := c.data().ID
			if test.before != nil {
				test.before(c)
			}
			c.must(c.commitBackup("a"))
			if test.during != nil {
				test.during(c)
			}

			if test.refusal != "" {
				c.refuses(rollBackLoad, test.refusal)
				return
			}
			c.must(rollBackLoad)
			c.runs(live, "1")
			if c.set().Node != "n1" {
				t.Errorf("the volumes are on node %s", c.set().Node)
			}
		})
	}
}

// Such a state may have forgotten the end of the load, and with it the writes of clients.
func TestAStateThatMayBeOlderThanTheDisksRollsNothingBack(t *testing.T) {
	c := newDumpedCluster(t)
	c.must(c.commitBackup("a"))

	other := emptyVolumeCluster(t)
	other.restore(c.m.State())
	other.refuses(rollBackLoad, "has no earlier volumes")
}

func TestARollbackBringsBackTheVersionThatAStateHasReplaced(t *testing.T) {
	c := newDumpedCluster(t)
	saved := c.m.State()
	c.deploy(dumpedTemplate("2", fsm.VolumeMount{Name: "logs", Path: "/logs"}), "first", "second")
	live := c.data().ID

	c.commitWithState(saved)
	c.serve("loading", "n1")
	c.must(rollBackLoad)

	c.runs(live, "2")
	c.is(readyOnN1 + " logs ready attached=true copy on n1 deleting=true")
	if c.m.State().AutoRollbackObstacle("db", fsm.Release{Template: "db", Version: 1}) == "" {
		t.Error("the backup's version may start on the live data")
	}
	c.serve("back", "n1")
}

func TestARollbackHoldsAGroupWhoseVersionCannotStart(t *testing.T) {
	c := newDumpedCluster(t)
	saved := c.m.State()
	c.must(dbTemplate("cache"), fsm.PutGroup{Group: fsm.Group{
		Name: "cache", Template: "db", Version: 2, MaxSize: 1, Service: &fsm.Service{Internal: &fsm.InternalListener{}},
	}})
	linking := dumpedTemplate("2")
	linking.Template.Links = []fsm.Link{{Group: "cache"}}
	c.deploy(linking, "first", "second")

	c.commitWithState(saved)
	c.must(rollBackLoad)
	c.refuses(launchDB("back", "n1"), "the version that last ran on its volumes cannot start")
}

func TestARollbackHoldsAGroupWhoseSecretWasReplaced(t *testing.T) {
	for _, isRotated := range []bool{false, true} {
		c := newDumpedCluster(t)
		key := fsm.PutSecret{Secret: "key", Key: "k1", Sealed: []byte{1}}
		encrypting := dumpedTemplate("2")
		encrypting.Template.Secrets = map[string]fsm.SecretUse{"KEY": {Secret: "key"}}
		c.must(fsm.CloseCluster{Key: public(100), DataKey: "k1"}, key)
		c.deploy(encrypting, "first", "second")
		saved, live := c.m.State(), c.data().ID

		if isRotated {
			key.Sealed = []byte{2}
			c.must(key)
			c.stop("second", "n1")
			c.serve("rotated", "n1")
			c.must(endRollout(fsm.RolloutSucceeded))
		}
		c.commitWithState(saved)
		c.must(rollBackLoad)

		if isRotated {
			c.refuses(launchDB("back", "n1"), "secret key was replaced")

			// The retry that the failure recommends forgets neither the secret nor the version.
			c.restoreDump("retried")
			c.must(revertVolumes)
			c.refuses(launchDB("back", "n1"), "secret key was replaced")

			c.must(fsm.RestartGroup{Group: "db"})
			if c.set().HeldFor != nil {
				t.Error("the hold has ended, but is remembered")
			}
		}
		c.runs(live, "2")
		c.serve("back", "n1")
	}
}

func TestALoadEndsWithAStateThatLacksItsGroup(t *testing.T) {
	saved := emptyVolumeCluster(t).m.State()
	c := newDumpedCluster(t)
	live := c.data().ID
	c.must(c.commitBackup("a"))
	c.serve("loading", "n1")

	c.restore(saved)
	c.is(readyOnN1 + " copy on n1 deleting=false")
	if vs := c.set(); vs.DataID() != live || vs.Loading != "" {
		t.Errorf("the volumes are %+v, want %s", vs, live)
	}
}

func TestALoadBeforeTheStartAdmitsOnlyItsRun(t *testing.T) {
	begin := func() volumeCluster {
		c := newDumpedCluster(t)
		commit := c.commitBackup("a")
		commit.Loads[0].BeforeStart = true
		c.must(commit, fsm.StartRun{Group: "db", Command: []string{"/other"}}, fsm.StartLoadRun{Group: "db", Attempt: "a"})

		c.refuses(fsm.StartLoadRun{Group: "db", Attempt: "a"}, "does not await a restore command")
		c.refuses(fsm.PlaceRun{Group: "db", Run: 1, Term: 1, ID: "other", Node: "n1"}, "waits until the dump")
		c.must(fsm.PlaceRun{Group: "db", Run: 2, Term: 1, ID: "load", Node: "n1"}, reportStates("n1", "load", fsm.Starting, fsm.Running))
		c.refuses(launchDB("early", "n1"), "waits until the dump")
		return c
	}
	exit := func(code int) fsm.ReportInstances {
		return fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "load", State: fsm.Stopped, ExitCode: &code}}}
	}

	c := begin()
	c.must(exit(0), launchDB("loaded", "n1"))

	c = begin()
	c.must(exit(1))
	c.refuses(launchDB("half", "n1"), "waits until the dump")

	// A node lets an instance start beside a living run, which would then write to that instance's volumes.
	for _, end := range []fsm.Command{rollBackLoad, fsm.FinishLoad{Group: "db"}} {
		c = begin()
		c.must(end)
		if _, runs := c.m.State().VolumeUsers("db"); len(runs) > 0 {
			t.Errorf("the restore command outlives %s", end.Name())
		}
	}
}

func TestARevertKeepsTheOtherCopy(t *testing.T) {
	c := newDumpedCluster(t)
	original := c.data().ID
	c.restoreDump("restored")
	first := c.data().ID
	c.restoreDump("again")
	second := c.data().ID
	c.deploy(dumpedTemplate("2"), "again", "deployed")

	c.refuses(fsm.RevertVolumes{Group: "db", IfRevision: new(uint64(1))}, "revision")
	c.refuses(fsm.RevertVolumes{Group: "db", ID: second}, "cannot revert to a copy")
	c.must(revertVolumes)
	c.runs(first, "1")
	c.instanceIs("deployed", fsm.Lost)

	c.must(revertVolumes)
	c.runs(second, "2")
	c.must(fsm.RevertVolumes{Group: "db", ID: original})
	c.runs(original, "1")
	c.is(readyOnN1 + " copy on n1 deleting=false copy on n1 deleting=false")

	c.must(fsm.DeleteVolume{Group: "db", Volume: "data", Copy: "n1"})
	c.refuses(revertVolumes, "has no volumes from before a restore")
}

func TestARevertReturnsToAnotherNode(t *testing.T) {
	c := newDumpedCluster(t)
	original := c.data().ID
	c.must(nodeDown("n1"))
	c.must(c.commitBackup("a"))
	c.serve("restored", "n2")
	c.must(fsm.FinishLoad{Group: "db", Volumes: c.data().ID})
	c.refuses(revertVolumes, "on node n1, which is down")

	c.must(registerNode("n1", 2), revertVolumes)
	c.runs(original, "1")
	c.is(readyOnN1 + " copy on n2 deleting=false")
}

// withGoldenLoads appends entries with every command about loads that can be rolled back.
func withGoldenLoads(t *testing.T, log []fsm.LogEntry) []fsm.LogEntry {
	const group = "loaded"
	m := fsm.NewMachine()
	apply(t, m, log)
	add := func(list ...fsm.Command) {
		log = append(log, entryOf(t, uint64(len(log)+1), list...))
		apply(t, m, log[len(log)-1:])
	}

	add(append(dumpedGroup(group), registerNode("l1", 1), fsm.LaunchInstances{Group: group, Term: 1, Launches: []fsm.Launch{{ID: "01LOAD", Node: "l1"}}})...)
	id := m.State().AttachedVolumes(group).LoadID()
	commit := fsm.CommitBackup{Backup: "c", Attempt: "a", Again: true, Loads: []fsm.PlannedLoad{{Group: group, Replaces: id, BeforeStart: true}}}

	add(fsm.ReportVolumes{Node: "l1", NodeIncarnation: 1, Reports: []fsm.VolumeReport{{Group: group, ID: id, Generation: 1}}},
		commit, fsm.StartLoadRun{Group: group, Attempt: "a"}, fsm.RenewLoads{Attempt: "a"}, fsm.RollBackLoad{Group: group, Attempt: "a"})
	add(commit, fsm.FinishLoad{Group: group}, fsm.RevertVolumes{Group: group})

	commit.Loads[0].Files = true
	add(commit, fsm.PlaceVolumes{Group: group, Node: "l1", Term: 1})
	created := fsm.VolumeReport{Group: group, ID: m.State().AttachedVolumes(group).LoadID(), Generation: 1}
	add(fsm.ReportVolumes{Node: "l1", NodeIncarnation: 1, Reports: []fsm.VolumeReport{created}}, fsm.ConfirmFiles{Group: group, Attempt: "a"})

	g, _ := m.State().Groups.Get(group)
	saved, _ := m.State().Templates.Get(g.Template)
	add(fsm.CreateCopy{Load: fsm.PlannedLoad{Group: "copy"}, Attempt: "b", Backup: "c", Group: *g, Template: *saved, Node: "l1", Drill: true, Unisolated: true})
	return log
}

package fsm_test

import (
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// newUpgradedCluster has a group db that got its volume before feature level 12.
func newUpgradedCluster(t *testing.T) volumeCluster {
	c := volumeCluster{&holder{t: t, m: fsm.NewMachine()}}
	c.must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.LevelOperations}, fsm.RecordLeader{Node: "n1", Term: 1}, registerNode("n1", 1))
	c.must(dbTemplate("1", dataMount), dbGroup())
	c.serve("first", "n1")
	c.must(endRollout(fsm.RolloutSucceeded), fsm.RaiseLevel{To: fsm.NewestLevel})
	return c
}

func (c volumeCluster) isBackedUpBy(want fsm.BackupMethod) {
	c.t.Helper()
	if have := c.m.State().BackupMethodOf("db"); have != want {
		c.t.Errorf("the backup method is %q, want %q", have, want)
	}
}

func TestBackupMethods(t *testing.T) {
	for _, test := range []struct {
		method                  fsm.BackupMethod
		plain, dumped, upgraded fsm.BackupMethod
	}{
		{"", "files", "commands", ""},
		{"files", "files", "files", "files"},
		{"commands", "", "commands", ""},
		{"none", "none", "none", "none"},
	} {
		for c, want := range map[volumeCluster]fsm.BackupMethod{
			newVolumeCluster(t): test.plain, newDumpedCluster(t): test.dumped, newUpgradedCluster(t): test.upgraded,
		} {
			put := dbGroup()
			put.Group.Backup.Method = test.method
			c.must(put)

			c.isBackedUpBy(want)
			if r := c.m.State().ActiveRollout("db"); r != nil {
				t.Errorf("the method %q has started rollout %d", test.method, r.ID)
			}
		}
	}

	c := newUpgradedCluster(t)
	c.deploy(dbTemplate("2", dataMount, fsm.VolumeMount{Name: "more", Path: "/more"}), "first", "second")
	c.isBackedUpBy("")

	put := dbGroup()
	put.Group.Backup = fsm.GroupBackup{Method: "tar", MaxPause: -1}
	c.refuses(put, "backup.method")
	c.refuses(put, "backup.maxPause")
}

func TestRestoredVolumesInheritTheDefaultOfTheirGroup(t *testing.T) {
	for _, saved := range []volumeCluster{newVolumeCluster(t), newUpgradedCluster(t)} {
		for _, c := range []volumeCluster{emptyVolumeCluster(t), newUpgradedCluster(t)} {
			commands := slices.Collect(saved.m.State().RestoreCommands())
			c.must(commands[:len(commands)-1]...)

			live, _ := c.m.State().VolumeSets.Get("db")
			c.must(fsm.CommitBackup{
				Backup: "b", ClusterID: "c", Attempt: "a", State: new(commands[len(commands)-1].(fsm.CommitRestore)), ReplacesState: true,
				Loads: []fsm.PlannedLoad{{Group: "db", Replaces: live.DataID(), Files: true}},
			})
			c.isBackedUpBy(saved.m.State().BackupMethodOf("db"))
		}
	}
}

func TestNothingStartsBeforeTheFilesAreConfirmed(t *testing.T) {
	c := newDumpedCluster(t)
	place, confirm := fsm.PlaceVolumes{Group: "db", Node: "n2", Term: 1}, fsm.ConfirmFiles{Group: "db", Attempt: "a"}
	c.refuses(place, "does not await files")

	c.must(nodeDown("n1"))
	commit := c.commitBackup("a")
	commit.Loads[0].Files, commit.Loads[0].BeforeStart = true, true
	c.must(commit)
	c.refuses(fsm.PlaceVolumes{Group: "db", Node: "n1", Term: 1}, "is not ready")
	c.must(place)
	c.refuses(confirm, "no longer has all volumes")

	c.must(c.found("n2", ""))
	c.refuses(launchDB("early", "n2"), "waits until")
	c.refuses(fsm.StartLoadRun{Group: "db", Attempt: "a"}, "does not await a restore command")
	c.refuses(fsm.ConfirmFiles{Group: "db", Attempt: "other"}, "no longer awaits")

	c.must(confirm, confirm)
	c.serve("loading", "n2")
	c.must(fsm.FinishLoad{Group: "db", Volumes: c.set().LoadID(), Instance: "loading"})
}

func TestAPartOfTheFilesIsNeverServedOrKept(t *testing.T) {
	awaitingFiles := func() volumeCluster {
		c := newVolumeCluster(t)
		c.must(nodeDown("n1"))
		commit := c.commitBackup("a")
		commit.Loads[0].Files = true
		c.must(commit, fsm.PlaceVolumes{Group: "db", Node: "n2", Term: 1})
		c.must(c.found("n2", ""))
		return c
	}
	skip, reset := fsm.FinishLoad{Group: "db"}, fsm.ResetLoad{Group: "db", Backup: "b", Attempt: "next", Files: true}

	for _, cmd := range []fsm.Command{skip, reset} {
		c := awaitingFiles()
		c.refuses(fsm.FinishLoad{Group: "db", Volumes: c.data().ID}, "still awaits its files")
		c.refuses(fsm.MoveVolumes{Group: "db", To: "n3"}, "awaits the files")

		c.must(cmd)
		if vs := c.set(); c.data().MayHaveData() || len(vs.Copies) != 2 || vs.Copies[0].Deleting || !vs.Copies[1].Deleting {
			t.Errorf("after %s, the set is %+v", cmd.Name(), vs)
		}

		// This state may have forgotten that the files were confirmed, and written to.
		forgetful := emptyVolumeCluster(t)
		forgetful.must(slices.Collect(awaitingFiles().m.State().RestoreCommands())...)
		forgetful.must(cmd)
		if slices.ContainsFunc(forgetful.set().Copies, func(c fsm.VolumeCopy) bool { return c.Deleting }) {
			t.Errorf("%s deletes a volume that only a snapshot calls partial", cmd.Name())
		}
	}
}

package fsm_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

func TestConfirmedBackupBelongsToTheData(t *testing.T) {
	c := newDumpedCluster(t)
	ids := []string{"unknown", c.data().ID}
	c.must(fsm.ConfirmBackup{Volumes: ids, StartedAt: start.Add(time.Hour)})
	savedAt := c.m.State().Time()
	expect := func(when string, want time.Time) {
		t.Helper()
		if got := c.data().SavedAt; !got.Equal(want) {
			t.Errorf("%s, it was saved at %s, want %s", when, got, want)
		}
	}

	expect("after a backup from the future", savedAt)
	c.must(fsm.ConfirmBackup{Volumes: ids, StartedAt: start.Add(-time.Hour)})
	expect("after an older one", savedAt)

	c.restoreDump("restored")
	expect("after a restore", time.Time{})
	c.must(revertVolumes)
	expect("after a revert", savedAt)

	c.must(c.found("n1", "gone"), fsm.AdoptVolume{Group: "db", Volume: "data", Node: "n1", ID: "00000000000000aa", Generation: 1})
	expect("after other data was adopted", time.Time{})
}

func TestSavedStateHasTheServingVersion(t *testing.T) {
	c := newDumpedCluster(t)
	next := dbGroup()
	next.Group.Version = 2
	c.must(dumpedTemplate("2", fsm.VolumeMount{Name: "more", Path: "/more"}), next)

	live := c.m.State()
	digest := live.Digest()
	saved := live.WithServingVersions()

	g, _ := saved.Groups.Get("db")
	serving, _ := live.Instances.Get("first")
	if g.Release() != serving.Release() || saved.CheckMounts("db", g.Release()) != nil {
		t.Errorf("the saved group has %+v on %+v", g.Release(), saved.AttachedVolumes("db"))
	}
	if g, _ := live.Groups.Get("db"); g.Version != 2 || live.Digest() != digest {
		t.Error("the live state has changed")
	}

	c.stop("first", "n1")
	c.serve("second", "n1")
	if s := c.m.State(); s.WithServingVersions() != s {
		t.Error("a version that serves is rolled back")
	}

	c.must(fsm.RollBackGroup{Group: "db", ChangeVolumes: true})
	if g, _ := c.m.State().WithServingVersions().Groups.Get("db"); g.Version != 2 {
		t.Errorf("while a rollback waits, the saved group has version %d", g.Version)
	}
}

func TestExecRescuesAMissingVolume(t *testing.T) {
	for level, want := range map[int]fsm.Kind{fsm.LevelOperations: fsm.Conflict, fsm.LevelSafeguards: ""} {
		c := volumeCluster{&holder{t: t, m: fsm.NewMachine()}}
		c.must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: level}, registerNode("n1", 1), registerNode("n2", 1), dbTemplate("1", dataMount), dbGroup())
		c.serve("first", "n1")
		c.must(c.found("n1", "it was emptied while in use"))

		exec := fsm.OpenConsole{Group: "db", Program: "pg_dump"}
		if err := c.ask("admin", exec); fsm.KindOf(err) != want {
			t.Errorf("at level %d: %v", level, err)
		}

		c.must(c.found("n1", ""), fsm.MoveVolumes{Group: "db", To: "n2"})
		c.must(fsm.FreezeVolumes{MoveAttempt: c.attempt()})
		c.refuses(exec, "mov")
	}
}

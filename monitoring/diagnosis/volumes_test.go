package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// newVolumeCluster adds group db, with a healthy instance on its volume on node w1.
func newVolumeCluster(t *testing.T) *cluster {
	c := newCluster(t)
	c.addNode("w1")
	c.VolumeGroup("db")
	c.RunOnVolumes("db", "db-1", "w1")
	c.confirmBackup()
	c.expectQuiet(time.Minute)
	return c
}

func (c *cluster) confirmBackup() {
	c.Must(fsm.ConfirmBackup{Volumes: []string{c.State().AttachedVolumes("db").LoadID()}, StartedAt: c.in.Now})
}

func TestGroupWaitsForTheNodeOfItsVolume(t *testing.T) {
	c := newVolumeCluster(t)
	c.markDown("w1")
	c.pass(time.Minute)

	found := c.expect("node_down w1", "group_waits_for_node db")
	contains(t, found[0].Hint, "paceline node remove w1")
	for _, f := range found {
		contains(t, f.Hint, "paceline volume adopt db/data NODE")
		contains(t, f.Hint, "paceline backup restore FILE --only volume/db --recovery-key-file KEY; or start without the data: paceline volume abandon db/data")
	}
	contains(t, found[1].Message, "waits for node w1, which is down and holds volume db/data; its instance there may still be running")

	c.in.Cluster.Leader = ""
	c.expectHint("group_waits_for_node", "node n1 may be the one that is cut off")
}

func TestGroupWaitsForItsInstanceOnADetachedVolume(t *testing.T) {
	c := newVolumeCluster(t)
	c.markDown("w1")
	c.Must(
		fsm.PutTemplate{Template: fsm.Template{Name: "db", Driver: "process", Command: fsm.SampleCommand}},
		fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db", MinSize: 1, MaxSize: 1, Desired: 1}, ChangeVolumes: true},
	)
	c.pass(time.Minute)

	c.expectHint("group_waits_for_node", "start node w1; if the machine is gone for good")
}

func TestGroupWaitsForTheOnlyNodeThatCanRunIt(t *testing.T) {
	c := newCluster(t)
	c.Node(fsm.Node{Name: "w1", Zone: "far"})
	c.Must(fsm.PutGroup{Group: fsm.Group{Name: "edge", Template: "web", MaxSize: 1, Desired: 1, Zones: []string{"far"}}})
	c.Run("edge", "edge-1", "w1", "127.0.0.1:1", fsm.Healthy)
	c.markDown("w1")
	c.pass(time.Minute)

	contains(t, c.expect("node_down w1", "group_waits_for_node edge")[1].Message, "no other node can run it")
}

func TestMissingVolume(t *testing.T) {
	c := newVolumeCluster(t)
	c.StopVolumeUsers("db")
	c.ReportVolumes("db", "its directory is gone")
	c.pass(time.Minute)
	contains(t, c.expect("volume_missing db")[0].Message, "group db cannot start an instance: volume db/data is missing: its directory is gone")

	c.Must(fsm.DeleteGroup{Group: "db"})
	c.expect("detached_volume_missing db")

	c.ReportVolumes("db", "")
	c.expect()
}

func TestMissingVolumeOfAGroupThatStartsNothing(t *testing.T) {
	c := newVolumeCluster(t)
	c.ReportVolumes("db", "its directory is gone")
	c.pass(time.Minute)
	found := c.expect("volume_missing db")[0]
	contains(t, found.Message, "group db still runs, but its instance cannot be replaced: volume db/data is missing")
	contains(t, found.Hint, "may hold the only copy")

	c.Must(fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db"}})
	c.StopVolumeUsers("db")
	contains(t, c.expect("volume_missing db")[0].Message, "group db is scaled to 0, and volume db/data is missing")
}

func TestAnAbandonedDirectoryMayNotExist(t *testing.T) {
	c := newVolumeCluster(t)
	c.StopVolumeUsers("db")
	c.ReportVolumes("db", "its directory is gone")
	c.Must(fsm.AbandonVolume{Group: "db", Volume: "data"})
	c.RunOnVolumes("db", "db-2", "w1")

	found := c.expect("volume_copies_retired db", "volume_unprotected db")
	contains(t, found[0].Message, "if their directories still exist")
	contains(t, found[1].Message, "volume db/data is unprotected: it is in no backup yet")
}

func TestFailedMoveAndRetiredCopy(t *testing.T) {
	c := newVolumeCluster(t)
	c.Must(fsm.MoveVolumes{Group: "db", To: "n1"})
	c.expect()

	c.Must(fsm.ThawVolumes{MoveAttempt: c.MoveAttempt("db"), Reason: "the disk is full", Fail: true})
	contains(t, c.expect("volume_move_failed db")[0].Message, "the disk is full")

	c.Must(fsm.MoveVolumes{Group: "db", To: "n1"})
	c.FinishMove("db")
	c.RunOnVolumes("db", "db-2", "n1")
	contains(t, c.expect("volume_copies_retired db")[0].Hint, "paceline volume delete db/data --copy w1")

	c.Must(fsm.DeleteVolume{Group: "db", Volume: "data", Copy: "w1"})
	c.expect()
}

func TestNoAdviceToDeleteWhatMayBeTheOnlyCopy(t *testing.T) {
	c := newVolumeCluster(t)
	c.addNode("w2")
	c.Must(fsm.MoveVolumes{Group: "db", To: "w2"})
	c.FinishMove("db")
	c.ReportVolumes("db", "its directory is gone")
	c.pass(time.Minute)
	c.expect("volume_missing db")

	c.ReportVolumes("db", "")
	c.markDown("w2")
	c.pass(time.Minute)
	c.expect("node_down w2", "group_waits_for_node db")
}

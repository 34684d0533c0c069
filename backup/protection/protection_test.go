package protection_test

import (
	"crypto/ed25519"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/backup/protection"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// cluster has a recovery key, and group db on its volume on n1.
type cluster struct {
	*fsmtest.Cluster
	t *testing.T
}

func inCluster(t *testing.T, level int, test func(cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster{fsmtest.New(), t}
		c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: level}, fsm.CloseCluster{Key: make([]byte, ed25519.PublicKeySize), DataKey: "k"})
		chain, _ := c.State().NewestKey()
		c.Must(fsm.UpdateKeyChain{Replaces: chain.Revision, Recovery: []byte{1}})

		c.Node(fsm.Node{Name: "n1"})
		c.VolumeGroup("db")
		c.RunOnVolumes("db", "db-1", "n1")
		test(c)
	})
}

func (c cluster) id() string { return c.State().AttachedVolumes("db").LoadID() }

func (c cluster) pass(d time.Duration) { async.Sleep(c.t.Context(), d) }

func (c cluster) schedule(exclude ...string) *fsm.BackupSchedule {
	return c.Must(fsm.PutBackupSchedule{Schedule: fsm.BackupSchedule{Name: "nightly", At: "0 3 * * *", Dir: "d", Exclude: exclude}}).Value.(*fsm.BackupSchedule)
}

func (c cluster) setMethod(method fsm.BackupMethod) {
	c.Must(fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db", MinSize: 1, MaxSize: 1, Desired: 1, Backup: fsm.GroupBackup{Method: method}}})
}

// save records a file of the schedule, which a node has saved. It is a retry if dueAt is zero.
func (c cluster) save(file, node, holds string, dueAt time.Time) {
	b, _ := c.State().BackupSchedules.Get("nightly")
	b = c.Must(fsm.StartBackupAttempt{Term: fsmtest.Term, Schedule: b.Name, Revision: b.Revision, Node: node, DueAt: dueAt}).Value.(*fsm.BackupSchedule)
	c.Must(fsm.EndBackupAttempt{Term: fsmtest.Term, Schedule: b.Name, Attempt: b.Status.Running.ID, Outcome: fsm.BackupOutcome{Location: file, Holds: holds}})
}

const never = -1

func (c cluster) expect(state, reason string, age time.Duration) {
	c.t.Helper()
	vs, _ := c.State().VolumeSets.Get("db")
	b := protection.Of(c.State(), vs, vs.Volumes[0], c.Now())

	got := c.Now().Sub(b.SavedAt).Round(time.Minute)
	if b.SavedAt.IsZero() {
		got = never
	}
	if b.State != state || !strings.Contains(b.Reason, reason) || got != age || (b.Hint != "") != (state == client.BackupUnprotected) {
		c.t.Errorf("got %+v of age %s, want %s (%s) of age %s", b, got, state, reason, age)
	}
}

func TestScheduledBackups(t *testing.T) {
	inCluster(t, fsm.NewestLevel, func(c cluster) {
		c.schedule()
		c.expect(client.BackupUnprotected, "in no backup", never)

		c.save("a", "n1", "keyspace/k,"+c.id(), c.Now())
		c.pass(240 * time.Hour)
		c.expect(client.BackupSaved, "", 240*time.Hour) // the schedule's own findings say if it is late

		c.save("b", "n1", "keyspace/k", c.Now())
		c.expect(client.BackupUnprotected, "has no good copy", 240*time.Hour)

		c.save("c", "n1", c.id(), time.Time{})
		c.pass(time.Hour)
		c.save("d", "n1", "", time.Time{})
		c.expect(client.BackupSaved, "", time.Hour) // one of its retries has it

		c.Must(fsm.RecordBackupRetention{Term: fsmtest.Term, Schedule: "nightly", Gone: []string{"a", "c"}})
		c.save("e", "removed", c.id(), c.Now())
		c.expect(client.BackupUnprotected, "in no backup", never)
	})
}

func TestManualBackupsExpire(t *testing.T) {
	inCluster(t, fsm.NewestLevel, func(c cluster) {
		c.Must(fsm.ConfirmBackup{Volumes: []string{c.id()}, StartedAt: c.Now()})
		c.pass(167 * time.Hour)
		c.expect(client.BackupSaved, "", 167*time.Hour)
		c.pass(2 * time.Hour)
		c.expect(client.BackupUnprotected, "7 days", 169*time.Hour)
	})
}

func TestExclusions(t *testing.T) {
	inCluster(t, fsm.NewestLevel, func(c cluster) {
		c.setMethod(fsm.BackupExcluded)
		c.expect(client.BackupExcluded, "turned backups off", never)

		c.setMethod("")
		c.schedule("volume/db")
		c.expect(client.BackupExcluded, "every backup schedule", never)

		c.Must(fsm.PutBackupSchedule{Schedule: fsm.BackupSchedule{Name: "weekly", At: "0 3 * * 0", Dir: "w"}})
		c.expect(client.BackupUnprotected, "in no backup", never)

		c.Must(fsm.DeleteGroup{Group: "db"})
		c.expect(client.BackupExcluded, "no group mounts it", never)
	})
}

func TestUpgrade(t *testing.T) {
	inCluster(t, fsm.LevelOperations, func(c cluster) {
		c.schedule()
		c.save("a", "n1", "", c.Now())

		c.Must(fsm.RaiseLevel{To: fsm.NewestLevel})
		c.expect(client.BackupUnprotected, "no backup commands", never)
		c.setMethod(fsm.BackupByFiles)
		c.expect(client.BackupUnknown, "", never)

		c.save("b", "n1", c.id(), c.Now())
		c.expect(client.BackupSaved, "", 0)
	})
}

func TestAbandonedDataKeepsItsLastBackup(t *testing.T) {
	inCluster(t, fsm.NewestLevel, func(c cluster) {
		b, abandoned := c.schedule(), c.id()
		c.save("a", "n1", abandoned, c.Now())

		c.StopVolumeUsers("db")
		c.ReportVolumes("db", "gone")
		c.Must(fsm.AbandonVolume{Group: "db", Volume: "data"}, fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "k", Shards: 1}})
		c.expect("", "", never)
		c.RunOnVolumes("db", "db-2", "n1")
		c.expect(client.BackupUnprotected, "in no backup", never)

		if got := protection.Copies(c.State(), b); !maps.Equal(got, map[string]int{abandoned: 1, c.id(): 7, "keyspace/k": 7}) {
			t.Errorf("it keeps %v", got)
		}
		if got := protection.Copies(c.State(), c.schedule("volume/db", "keyspace/k")); !maps.Equal(got, map[string]int{abandoned: 1, c.id(): 1, "keyspace/k": 1}) {
			t.Errorf("of what it excludes, it keeps %v", got)
		}
	})
}

func TestAnEmptyBackupIsShownUntilOneHasData(t *testing.T) {
	inCluster(t, fsm.NewestLevel, func(c cluster) {
		c.schedule()
		ids := []string{c.id()}
		savers := []func(empty []string){
			func(empty []string) { c.Must(fsm.ConfirmBackup{Volumes: ids, Empty: empty, StartedAt: c.Now()}) },
			func(empty []string) {
				c.save(c.Now().Format("150405"), "n1", protection.List(&client.BackupSummary{VolumeIDs: ids, EmptyVolumeIDs: empty}), c.Now())
			},
		}

		for step, s := range []struct {
			saver int
			empty []string
		}{{0, ids}, {0, nil}, {1, ids}, {0, nil}, {0, ids}, {1, nil}} {
			c.pass(24*time.Hour + time.Minute)
			savers[s.saver](s.empty)

			vs, _ := c.State().VolumeSets.Get("db")
			b := protection.Of(c.State(), vs, vs.Volumes[0], c.Now())
			if want := s.empty != nil; b.State != client.BackupSaved || b.Empty != want || strings.Contains(b.Reason, "empty") != want {
				c.t.Errorf("step %d: got %+v", step, b)
			}
		}
	})
}

package backup_test

import (
	"context"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/backup"
	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// setCluster returns a set of shop-1, shop-2 and shop-3 on n1, n2 and n3. shop-3 serves, and shop-1 is behind.
func setCluster(id string) *fsmtest.Cluster {
	c := cluster(id)
	for _, n := range []string{"1", "2", "3"} {
		t := fsmtest.MemberTemplate("shop-" + n)
		t.Backup = dbTemplate.Template.Backup
		c.Node(fsm.Node{Name: "n" + n})
		c.RunMemberOnVolumes(t, "n"+n, fsm.CheckFailing)
	}
	c.ReportChecks("shop-1-1", fsm.CheckFailing, fsm.CheckFailing)
	c.ReportChecks("shop-3-1", fsm.CheckPassing, fsm.CheckFailing)
	return c
}

func TestBackupSavesOneMemberOfASet(t *testing.T) {
	ownMethod := fsmtest.MemberGroup("shop-1")
	ownMethod.Backup.Method = fsm.BackupByCommands

	for name, test := range map[string]struct {
		change   fsm.Command
		failing  []string
		exclude  []string
		parts    string
		good     int // volumes with a good copy
		failures int
	}{
		"the one that serves": {parts: "volume/shop-3", good: 3},
		"its node is down":    {change: fsm.NodeDown{Node: "n3", Incarnation: 1, Term: fsmtest.Term}, parts: "volume/shop-2", good: 3},
		"its dump fails":      {failing: []string{"shop-3"}, parts: "volume/shop-2", good: 3},
		"it is excluded":      {exclude: []string{"volume/shop-3"}, parts: "volume/shop-2", good: 2},
		"only one is left":    {failing: []string{"shop-2", "shop-3"}, parts: "volume/shop-1"},
		"all fail":            {failing: []string{"shop-1", "shop-2", "shop-3"}, failures: 1},
		"one names a method":  {change: fsm.PutGroup{Group: ownMethod}, parts: "volume/shop-1 volume/shop-3", good: 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := securedCluster{Cluster: setCluster("c"), key: peer.NewSecret()}
			if test.change != nil {
				c.Must(test.change)
			}
			async.Sleep(t.Context(), time.Until(c.Now().Add(time.Minute)))

			dumps := slowDumps{"shop-1": {writes: 1}, "shop-2": {writes: 1}, "shop-3": {writes: 1}}
			for _, group := range test.failing {
				delete(dumps, group) // a dump without output fails
			}
			service := backup.New(backup.Config{Cluster: c, Consoles: dumps, Log: slog.New(slog.DiscardHandler)})
			s, err := service.Save(t.Context(), io.Discard, client.BackupOptions{Exclude: test.exclude}, nil)
			if s == nil {
				t.Fatalf("%s: %v", name, err)
			}

			var parts []string
			for _, p := range s.Parts {
				parts = append(parts, p.Name)
			}
			failures := slices.DeleteFunc(slices.Clone(s.LeftOut), func(o client.BackupOmission) bool { return !o.Failed })
			if strings.Join(parts, " ") != test.parts || len(s.VolumeIDs) != test.good || len(failures) != test.failures {
				t.Errorf("%s: %+v", name, s)
			}
		})
	}
}

func TestMemberWhoseDumpHangsLeavesTimeForTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := securedCluster{Cluster: setCluster("c"), key: peer.NewSecret()}
		async.Sleep(t.Context(), time.Until(c.Now().Add(time.Minute)))
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()

		dumps := slowDumps{"shop-2": {writes: 10}, "shop-3": {writes: 1, waits: 24 * time.Hour}}
		service := backup.New(backup.Config{Cluster: c, Consoles: dumps, Log: slog.New(slog.DiscardHandler)})
		s, err := service.Save(ctx, io.Discard, client.BackupOptions{}, nil)
		if err != nil || len(s.Parts) != 1 || s.Parts[0].Name != "volume/shop-2" {
			t.Errorf("%+v, %v", s, err)
		}
	})
}

func TestEmptyCopyOfAMemberIsEmptyForTheWholeSet(t *testing.T) {
	s := setCluster("c").State()
	ids := []string{s.AttachedVolumes("shop-3").Volumes[0].ID}

	for _, empty := range [][]string{nil, ids} {
		got := backup.ProtectOthers(s, "shop-3", client.BackupSummary{VolumeIDs: slices.Clone(ids), EmptyVolumeIDs: slices.Clone(empty)})
		if len(got.VolumeIDs) != 3 || len(got.EmptyVolumeIDs) != 3*len(empty) {
			t.Errorf("of %v, these are empty: %v", got.VolumeIDs, got.EmptyVolumeIDs)
		}
	}
}

func TestRestoreOfAMemberNeedsTheOthersGone(t *testing.T) {
	b := &archive.Contents{State: setCluster("old").State()}
	b.Summary = client.BackupSummary{ID: "b", ClusterID: "old", CreatedAt: savedAt, Parts: []client.BackupPart{{Name: "volume/shop-3"}}}
	if _, _, err := backup.Plan(b, cluster("new").State(), client.RestoreOptions{}, savedAt); err != nil {
		t.Errorf("on a new cluster: %v", err)
	}

	live := setCluster("old")
	wantRefusal := func(when string, o client.RestoreOptions) {
		t.Helper()
		if _, _, err := backup.Plan(b, live.State(), o, savedAt); err == nil || !strings.Contains(err.Error(), "member shop-1 of set db has data") {
			t.Errorf("%s: %v", when, err)
		}
	}

	only := client.RestoreOptions{Only: []string{"volume/shop-3"}}
	others := []string{"shop-1", "shop-2"}
	for _, group := range others {
		live.StopVolumeUsers(group)
	}
	wantRefusal("the others are stopped", only)

	for _, group := range others {
		live.Must(fsm.DeleteGroup{Group: group}, fsm.RemoveGroup{Group: group})
	}
	wantRefusal("their volumes are left for the next apply", only)
	wantRefusal("the state brings them back", client.RestoreOptions{Replace: []string{"state", "volume/shop-3"}})

	for _, group := range others {
		live.Must(fsm.DeleteVolume{Group: group, Volume: "data"})
	}
	if _, _, err := backup.Plan(b, live.State(), only, savedAt); err != nil {
		t.Errorf("without the others: %v", err)
	}
}

func TestRestoreNoticesADeletedMemberThatTheBackupLacks(t *testing.T) {
	early := setCluster("old")
	deleteMember(early, "shop-1")
	early.Must(fsm.DeleteVolume{Group: "shop-1", Volume: "data"})
	b := &archive.Contents{State: early.State()}
	b.Summary = client.BackupSummary{ID: "b", ClusterID: "old", CreatedAt: savedAt, Parts: []client.BackupPart{{Name: "volume/shop-3"}}}

	live := setCluster("old")
	deleteMember(live, "shop-1")
	deleteMember(live, "shop-2")
	live.Must(fsm.DeleteVolume{Group: "shop-2", Volume: "data"})

	_, _, err := backup.Plan(b, live.State(), client.RestoreOptions{Only: []string{"volume/shop-3"}}, savedAt)
	if err == nil || !strings.Contains(err.Error(), "member shop-1 of set db has data") {
		t.Errorf("got %v, want a refusal that names shop-1", err)
	}
}

func deleteMember(c *fsmtest.Cluster, group string) {
	c.StopVolumeUsers(group)
	c.Must(fsm.DeleteGroup{Group: group}, fsm.RemoveGroup{Group: group})
}

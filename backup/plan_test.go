package backup_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/backup"
	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

var savedAt = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func cluster(id string, content ...fsm.Command) *fsmtest.Cluster {
	c := fsmtest.New()
	c.Must(append([]fsm.Command{fsm.InitCluster{ID: id}, fsm.RaiseLevel{To: fsm.NewestLevel}}, content...)...)
	return c
}

var (
	orders     = fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 16}}
	dbGroup    = fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db", MaxSize: 1, Desired: 1}}
	dbTemplate = fsm.PutTemplate{Template: fsm.Template{
		Name: "db", Driver: "process", Command: "/db", Volumes: []fsm.VolumeMount{{Name: "data"}},
		Backup: &fsm.BackupCommands{Dump: []string{"/dump"}, Restore: []string{"/load"}},
	}}
)

func shopBackup() *archive.Contents {
	b := &archive.Contents{State: cluster("old", orders, dbTemplate, dbGroup).State()}
	b.Summary = client.BackupSummary{
		ID: "b", ClusterID: "old", CreatedAt: savedAt, Revision: b.State.Revision(),
		Parts: []client.BackupPart{{Name: "keyspace/orders"}, {Name: "volume/db"}},
	}
	return b
}

func TestAnotherPartOfTheSameBackupNeedsAgain(t *testing.T) {
	live := cluster("new", orders, dbTemplate, dbGroup, fsm.CommitBackup{Backup: "b"}).State()
	o := client.RestoreOptions{Replace: []string{"volume/db"}, KeepLive: true}

	_, _, err := backup.Plan(shopBackup(), live, o, savedAt)
	if err == nil || !strings.Contains(err.Error(), "nothing was changed") {
		t.Errorf("without --again: %v", err)
	}

	o.Again = true
	restored, _, err := backup.Plan(shopBackup(), live, o, savedAt)
	if err != nil || strings.Join(restored, " ") != "volume/db" {
		t.Errorf("with --again: %v, %v", restored, err)
	}
}

func TestNewerStateIsRefusedBeforeAnythingIsLoaded(t *testing.T) {
	held := fsmtest.New()
	held.Must(fsm.InitCluster{ID: "new"}, fsm.RaiseLevel{To: fsm.LevelOperations})

	_, _, err := backup.Plan(shopBackup(), held.State(), client.RestoreOptions{}, savedAt)
	if fsm.KindOf(err) != fsm.Unavailable {
		t.Errorf("with the state: %v", err)
	}

	held.Must(dbTemplate, dbGroup)
	restored, _, err := backup.Plan(shopBackup(), held.State(), client.RestoreOptions{KeepLive: true}, savedAt)
	if err != nil || strings.Join(restored, " ") != "keyspace/orders" {
		t.Errorf("without the state: %v, %v", restored, err)
	}

	uneven := shopBackup()
	uneven.State = cluster("old", fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 20}}).State()
	_, _, err = backup.Plan(uneven, held.State(), client.RestoreOptions{KeepLive: true}, savedAt)
	if fsm.KindOf(err) != fsm.Invalid {
		t.Errorf("with a number of shards that needs the newer level: %v", err)
	}
}

func TestLiveDataIsReplacedOnlyWhenNamed(t *testing.T) {
	committed := fsm.CommitBackup{Backup: "b", Loads: []fsm.PlannedLoad{{Group: "db"}}}
	shop := []fsm.Command{orders, dbTemplate, dbGroup}
	replace := func(names ...string) client.RestoreOptions {
		return client.RestoreOptions{Replace: names, KeepLive: true}
	}

	for what, c := range map[string]struct {
		live    []fsm.Command
		options client.RestoreOptions
		want    string
	}{
		"an empty cluster":          {want: "state keyspace/orders volume/db"},
		"a live keyspace":           {live: shop[:1], want: "conflict"},
		"a live template":           {live: shop[1:2], want: "conflict"},
		"a kept keyspace":           {live: shop[:1], options: replace(), want: "state volume/db"},
		"a kept state":              {live: shop[1:], options: replace(), want: "keyspace/orders"},
		"all is kept":               {live: shop, options: replace(), want: "conflict"},
		"one volume":                {live: shop, options: replace("volume/db"), want: "volume/db"},
		"a volume without a group":  {live: shop[:2], options: replace("volume/db"), want: "not_found"},
		"a mistyped name":           {live: shop, options: replace("keyspace/order"), want: "invalid"},
		"an interrupted restore":    {live: append(shop[:3:3], committed), options: replace("state", "keyspace/orders"), want: "volume/db"},
		"an interrupted --again":    {live: append(shop[:3:3], committed), options: client.RestoreOptions{Replace: []string{"keyspace/orders", "volume/db"}, KeepLive: true, Again: true}, want: "conflict"},
		"a restore that has ended":  {live: append(shop[:3:3], committed, fsm.FinishLoad{Group: "db"}), options: replace("state"), want: "conflict"},
		"the same backup, as asked": {live: append(shop[:3:3], committed), options: client.RestoreOptions{Replace: []string{"state"}, KeepLive: true, Again: true}, want: "state volume/db"},
	} {
		restored, _, err := backup.Plan(shopBackup(), cluster("new", c.live...).State(), c.options, savedAt)
		if got := strings.Join(restored, " ") + string(fsm.KindOf(err)); got != c.want {
			t.Errorf("%s: %q, want %q: %v", what, got, c.want, err)
		}
	}
}

func TestKeepLiveBringsNoDeletedGroupBack(t *testing.T) {
	for id, want := range map[string]string{"old": "keyspace/orders", "new": "state keyspace/orders volume/db"} {
		o := client.RestoreOptions{Replace: []string{"keyspace/orders"}, KeepLive: true}
		restored, _, err := backup.Plan(shopBackup(), cluster(id, orders).State(), o, savedAt)
		if got := strings.Join(restored, " "); err != nil || got != want {
			t.Errorf("in the %s cluster: %q, want %q: %v", id, got, want, err)
		}
	}
}

// The figures are those of the manual.
func TestFencingMargin(t *testing.T) {
	b := shopBackup()
	base := b.Summary.Revision + 8_388_608

	for _, c := range []struct {
		age         time.Duration
		above, want uint64
	}{
		{age: 0, want: base},
		{age: -time.Hour, want: base},
		{age: time.Hour, want: base + 32*3600},
		{age: 400 * 24 * time.Hour, want: base + 1<<26},
		{above: 1<<52 + 5, want: 1<<28 + 1},
	} {
		_, got, err := backup.Plan(b, cluster("new").State(), client.RestoreOptions{FenceAbove: c.above}, savedAt.Add(c.age))
		if err != nil || got != c.want {
			t.Errorf("%+v: revision %d: %v", c, got, err)
		}
	}

	// A cluster needs no margin over its own backup, unless a forced recovery has set it back.
	o := client.RestoreOptions{Replace: []string{"keyspace/orders"}, KeepLive: true}
	_, current, errCurrent := backup.Plan(b, b.State, o, savedAt)
	_, recovered, errRecovered := backup.Plan(b, cluster("old").State(), o, savedAt)
	if current > b.Summary.Revision || recovered != base || errCurrent != nil || errRecovered != nil {
		t.Errorf("the same cluster asks for %d, and for %d after a recovery: %v, %v", current, recovered, errCurrent, errRecovered)
	}
}

package backup_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/backup"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func TestWhatLooksEmpty(t *testing.T) {
	of := func(size int) string { return strings.Repeat("x", size) }
	for name, test := range map[string]struct {
		restored, empty, saved string
		want                   bool
	}{
		"the same rows":                 {of(1000), of(90), of(1000), false},
		"a dump that is a bit smaller":  {of(900), of(90), of(1000), false},
		"no rows":                       {of(91), of(90), of(1000), true},
		"none of a few rows":            {of(91), of(90), of(110), true},
		"a backup without rows":         {of(91), of(90), of(94), false},
		"equal dumps without rows":      {"page", "page", "page", false},
		"no rows in a file of one page": {"page", "page", "rows", true},
		"the rows in a file of a page":  {"rows", "page", "rows", false},
		"no empty dump, and the rows":   {of(107), "", of(110), false},
		"no empty dump, and few rows":   {of(91), "", of(110), true},
		"no empty dump, and one row":    {of(171), "", of(182), true},
		"no empty dump, and an expiry":  {of(59_950), "", of(60_000), false},
		"no empty dump, and few pages":  {of(8192), "", of(12_288), true},
		"no empty dump, and most rows":  {of(900_000), "", of(1_000_000), false},
	} {
		if got := backup.LooksEmpty(test.restored, test.empty, test.saved); got != test.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

func TestOnlyTheNamedPartsAreRestored(t *testing.T) {
	live := cluster("new", dbTemplate, dbGroup).State()
	unfinished := cluster("new", dbTemplate, dbGroup, fsm.CommitBackup{Backup: "b", Loads: []fsm.PlannedLoad{{Group: "db"}}}).State()
	only := func(names ...string) client.RestoreOptions { return client.RestoreOptions{Only: names} }

	for _, test := range []struct {
		live    *fsm.State
		options client.RestoreOptions
		want    string
	}{
		{live, only("volume/db"), "[volume/db]"}, // not the keyspace that only the backup has
		{live, only("keyspace/orders", "state"), "[state keyspace/orders]"},
		{live, only("volume/web"), `has no part "volume/web"`},
		{live, client.RestoreOptions{Only: []string{"state"}, KeepLive: true}, "cannot combine"},
		{live, client.RestoreOptions{LoadBeforeStart: []string{"state"}}, "has no dump in state"},
		{unfinished, only("volume/db"), "[volume/db]"},
		{unfinished, only("keyspace/orders"), "has an unfinished restore"},
	} {
		restored, _, err := backup.Plan(shopBackup(), test.live, test.options, savedAt)
		if got := "[" + strings.Join(restored, " ") + "]" + explain(err); !strings.Contains(got, test.want) {
			t.Errorf("%+v: got %s, want %s", test.options, got, test.want)
		}
	}
}

func TestOneDumpIsRolledBackAndAnotherAwaited(t *testing.T) {
	fresh := dbGroup
	fresh.Group.Name = "fresh"
	b := shopBackup()
	b.Summary.Parts = append(b.Summary.Parts, client.BackupPart{Name: "volume/fresh"})

	c := cluster("new", dbTemplate, dbGroup, fresh)
	c.Node(fsm.Node{Name: "n1"})
	c.RunOnVolumes("db", "i1", "n1")
	loads := []fsm.PlannedLoad{{Group: "db", Replaces: c.State().AttachedVolumes("db").DataID()}, {Group: "fresh"}}
	c.Must(fsm.CommitBackup{Backup: "b", Attempt: "a", Loads: loads}, fsm.RollBackLoad{Group: "db", Attempt: "a"})

	both := client.RestoreOptions{Again: true, Only: []string{"volume/db", "volume/fresh"}}
	if restored, _, err := backup.Plan(b, c.State(), both, savedAt); err != nil || len(restored) != 2 {
		t.Errorf("the retry that a rollback recommends restores %v: %v", restored, err)
	}
	if err := backup.Shortfall(b, c.State(), client.RestoreOptions{}); !strings.Contains(explain(err), "except for volume/db, which was rolled back") {
		t.Errorf("a repeated command: %v", err)
	}
	if err := backup.Shortfall(b, c.State(), client.RestoreOptions{Only: []string{"volume/fresh"}}); err != nil {
		t.Errorf("only the awaited dump: %v", err)
	}
}

func TestTheChangesOfAStateAreListed(t *testing.T) {
	c := cluster("c", dbTemplate, dbGroup)
	c.Node(fsm.Node{Name: "n1"})
	c.Group("gone", nil)
	saved := c.State()

	resized := dbGroup
	resized.Group.MinSize = 1
	c.Must(resized, fsm.DeleteGroup{Group: "gone"}, fsm.RemoveGroup{Group: "gone"})
	c.Group("newer", nil)
	c.Run("newer", "i1", "n1", "127.0.0.1:1", fsm.Healthy)
	before := c.State()

	for cmd := range saved.RestoreCommands() {
		c.Must(cmd)
	}
	const want = "group db was changed; group newer was deleted; group gone was created; instance i1 of group newer was stopped"
	if got := strings.Join(backup.ResourceChanges(before, c.State()), "; "); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

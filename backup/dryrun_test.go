package backup_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func TestADryRunSaysWhatWouldHappenAndChangesNothing(t *testing.T) {
	newer, fixedPort := dbGroup, dbTemplate
	newer.Group.Name, newer.Group.Desired = "newer", 0
	fixedPort.Template.Networking = &fsm.Networking{Port: 6379}

	only := func(parts ...string) client.RestoreOptions { return client.RestoreOptions{Only: parts} }
	asCopy := client.RestoreOptions{Only: []string{"volume/db"}, As: "copy", AllowUnisolated: true}

	for name, test := range map[string]struct {
		prepare func(*world)
		options client.RestoreOptions
		want    string
	}{
		"a volume":       {options: only("volume/db"), want: "group db would be stopped, and would get the backup's data in new volumes on node n1"},
		"the state":      {prepare: func(w *world) { w.change(newer) }, options: only("state"), want: "group newer would be deleted"},
		"all":            {want: "would overwrite live data"},
		"another secret": {options: only("secret/other"), want: `has no secret "other"`},
		"with a secret":  {options: only("volume/db", "secret/other"), want: "cannot combine secrets"},
		"a copy":         {options: asCopy, want: "group copy would be created on node n1"},
		"two copies":     {options: client.RestoreOptions{Only: []string{"volume/db", "state"}, As: "copy"}, want: "only with one volume"},
		"no consent":     {options: client.RestoreOptions{Only: asCopy.Only, As: "copy"}, want: "--allow-unisolated"},
		"no disk space":  {prepare: func(w *world) { w.freeBytes = new(int64(300 << 20)) }, options: asCopy, want: "of disk space free"},
		"a fixed port":   {prepare: func(w *world) { w.change(fixedPort, dbGroup) }, options: asCopy, want: "could reach group db at the fixed port 6379"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, postgres, func(w *world) {
				if test.prepare != nil {
					test.prepare(w)
				}
				w.intercept = func(func() error) error {
					w.t.Error("the dry run has called the cluster")
					return nil
				}

				o := test.options
				o.RecoveryKey, o.DryRun = w.key.RecoveryText(), true
				report, err := w.service.Restore(w.t.Context(), bytes.NewReader(w.backup), o, nil)

				got := explain(err)
				if err == nil && report.DryRun {
					got = strings.Join(report.Changes, "\n")
				}
				if !strings.Contains(got, test.want) {
					w.t.Errorf("got %q, want %q", got, test.want)
				}
				w.wantServed(liveRows)
			})
		})
	}
}

func TestAPartThatMayBeEmptyPassesNoDrillAndIsRestoredWithANote(t *testing.T) {
	const doubt = "may be empty, because volume db/data is missing"
	inWorld(t, postgres, func(w *world) {
		var saved bytes.Buffer
		w.ReportVolumes("db", "it was emptied")
		if _, err := w.service.Save(w.t.Context(), &saved, client.BackupOptions{}, nil); err != nil {
			w.t.Fatal(err)
		}
		w.backup = saved.Bytes()

		o := client.DrillOptions{RecoveryKey: w.key.RecoveryText(), AllowUnisolated: true}
		drill, err := w.service.Drill(w.t.Context(), bytes.NewReader(w.backup), o, nil)
		if err != nil || drill.Passed() || !strings.Contains(drill.Volumes[0].Reason, doubt) {
			w.t.Errorf("the drill gives %+v, %v", drill, err)
		}

		for _, isDryRun := range []bool{true, false} {
			report, err := w.restore(client.RestoreOptions{DryRun: isDryRun})
			if err != nil || strings.Count(fmt.Sprint(report.Notes), doubt) != 1 {
				w.t.Errorf("the restore gives %+v, %v", report, err)
			}
		}
	})
}

// The model's node runs only group db, so the copy never starts.
func TestADrillEndsBeforeItFillsTheDisk(t *testing.T) {
	inWorld(t, postgres, func(w *world) {
		w.freeBytes = new(int64(1 << 30))
		w.intercept = func(do func() error) error {
			w.freeBytes = new(int64(100 << 20))
			w.intercept = func(do func() error) error { return do() }
			return do()
		}

		o := client.DrillOptions{RecoveryKey: w.key.RecoveryText(), AllowUnisolated: true}
		report, err := w.service.Drill(w.t.Context(), bytes.NewReader(w.backup), o, nil)
		if err != nil || report.Passed() || report.Volumes[0].Outcome != client.DrillSkipped || !strings.Contains(report.Volumes[0].Reason, "disk space left") {
			w.t.Fatalf("got %+v, %v", report, err)
		}

		if groups := w.State().Groups.Keys(""); len(groups) != 1 {
			w.t.Errorf("the groups are %v", groups)
		}
		w.wantServed(liveRows)
	})
}

func TestARestoreInPlaceOfADownNodeSaysToTurnItOff(t *testing.T) {
	for _, isDown := range []bool{false, true} {
		inWorld(t, postgres, func(w *world) {
			w.Node(fsm.Node{Name: "n2"})
			if isDown {
				w.Must(fsm.NodeDown{Node: "n1", Incarnation: 1, Term: fsmtest.Term})
			}

			report, err := w.restore(client.RestoreOptions{DryRun: true})
			if err != nil || strings.Contains(fmt.Sprint(report.Notes), "turn that machine off") != isDown {
				w.t.Errorf("n1 is down: %t; the restore gives %+v, %v", isDown, report, err)
			}
		})
	}
}

func TestAGroupWithTurnsCanBeCopied(t *testing.T) {
	inWorld(t, postgres, func(w *world) {
		template, group := dbTemplate, dbGroup
		template.Template.Turns = true
		group.Group.Service = &fsm.Service{Hosts: []string{"db.test"}, RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}}
		w.change(template, group)
		w.settle()

		var saved bytes.Buffer
		if _, err := w.service.Save(w.t.Context(), &saved, client.BackupOptions{Exclude: []string{"keyspace/db-data"}}, nil); err != nil {
			w.t.Fatal(err)
		}
		o := client.RestoreOptions{RecoveryKey: w.key.RecoveryText(), Only: []string{"volume/db"}, As: "copy", AllowUnisolated: true, DryRun: true}
		if _, err := w.service.Restore(w.t.Context(), &saved, o, nil); err != nil {
			w.t.Error(err)
		}
	})
}

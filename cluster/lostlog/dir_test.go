package lostlog_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/lostlog"
	"github.com/pacelinehq/paceline/fsm"
)

var noon = time.Date(2030, time.January, 1, 12, 0, 0, 0, time.UTC)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, path string) *lostlog.Dir {
	t.Helper()
	d, err := lostlog.Open(path)
	must(t, err)
	return d
}

func sampleLoss() cluster.Loss {
	record := func(command, table, key string, before, after uint64) fsm.AuditRecord {
		return fsm.AuditRecord{Command: command, Rows: []fsm.AuditRow{{Table: table, Key: key, Before: before, After: after}}}
	}
	sessions := record("DeleteSessions", "sessions", "web/not-to-be-named", 1, 0)
	sessions.Client.Name = "web"

	return cluster.Loss{
		From: 5, To: 9, IsCommitted: true, State: fsm.NewMachine().State(), Entries: []fsm.LogEntry{{Index: 5, Data: []byte("damaged")}},
		Records: []fsm.AuditRecord{
			record("DeleteToken", fsm.TableTokens, "ci", 1, 0),
			record("RenewClusterKey", fsm.TableTokens, "anna", 1, 0),
			sessions,
			record("PutSecret", fsm.TableSecrets, "db", 0, 2),
			record("PutSecret", fsm.TableSecrets, "db", 2, 3),
			record("DeleteTemplate", fsm.TableTemplates, "old", 1, 0),
			{Command: "SwitchVolumes"},
		},
	}
}

func TestLossIsNamedAndPrivate(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lost")
	must(t, open(t, path).Save(sampleLoss(), noon))

	r := open(t, path).List()[0]
	if want := []string{"cluster key", "sessions web", "token anna", "token ci"}; !slices.Equal(r.Revocations, want) {
		t.Errorf("got the revocations %q, want %q", r.Revocations, want)
	}
	if want := []string{"SwitchVolumes", "deletion of template old", "secret db"}; !slices.Equal(r.Changes, want) {
		t.Errorf("got the changes %q, want %q", r.Changes, want)
	}

	var names []string
	must(t, filepath.Walk(path, func(name string, info fs.FileInfo, err error) error {
		must(t, err)
		if info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has the mode %s", name, info.Mode())
		}
		if !info.IsDir() {
			names = append(names, info.Name())
		}
		return nil
	}))
	if want := []string{"audit.jsonl", "entries.jsonl", "report.json", "state.snapshot"}; !slices.Equal(names, want) {
		t.Errorf("got the files %q, want %q", names, want)
	}
}

func TestAcknowledgementLasts(t *testing.T) {
	path := t.TempDir()
	expect := func(when string, want int) {
		t.Helper()
		got, err := open(t, path).Acknowledge()
		if err != nil || got != want {
			t.Fatalf("%s: %d losses were open (%v), want %d", when, got, err, want)
		}
	}

	loss := sampleLoss()
	loss.IsCommitted = false
	must(t, open(t, path).Save(loss, noon))
	expect("after a save", 1)
	expect("after a restart", 0)

	must(t, open(t, path).Save(loss, noon))
	expect("after the same save", 0)

	loss.IsCommitted = true
	must(t, open(t, path).Save(loss, noon))
	expect("once the loss is certain", 1)

	d := open(t, path)
	must(t, os.WriteFile(filepath.Join(d.PathOf(d.List()[0]), "report.json"), []byte("{"), 0o600))
	expect("with a damaged report", 1)

	must(t, open(t, path).Save(cluster.Loss{To: 20, IsRoutine: true, State: loss.State}, noon))
	expect("after a routine loss", 0)
}

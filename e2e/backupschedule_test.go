//go:build linux

package e2e_test

import (
	"fmt"
	"io"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/pacelinehq/paceline/fsm"
)

// expectCommand runs a command line against a fleet, and checks its exit code and parts of its output.
func (f *fleet) expectCommand(wantCode int, line string, wants ...string) {
	f.t.Helper()
	out, code := paceline(f.t.Context(), append(strings.Fields(line), "-e", alive(f.nodes)[0].api())...)
	f.t.Logf("paceline %s\n%s", line, out)
	if code != wantCode {
		f.t.Fatalf("exit status %d, want %d", code, wantCode)
	}
	for _, want := range wants {
		if !strings.Contains(out, want) {
			f.t.Errorf("the output lacks %q", want)
		}
	}
}

// TestScheduledBackupToS3 restores a schedule's backup into another cluster, which must leave the first one's files alone.
func TestScheduledBackupToS3(t *testing.T) {
	t.Parallel()
	inCI(t)
	storage := s3mem.New()
	s3 := httptest.NewServer(gofakes3.New(storage).Server())
	defer s3.Close()
	objects := func() []*gofakes3.Content {
		list, err := storage.ListBucket("backups", nil, gofakes3.ListBucketPage{})
		must(t, err)
		return list.Contents
	}

	old := running(t, 1)
	key := filepath.Join(old.dir, "recovery.key")
	old.keyspace(fsm.Keyspace{Name: "orders", Shards: 16, Replicas: 1})
	old.putCanaries("orders")
	old.cli("cluster", "recovery-key", key)
	_, err := old.any().PutSecret(t.Context(), "s3", []byte("secret\n"))
	must(t, err)
	old.cli("backup", "schedule", "set", "offsite", "--at", "0 3 29 2 *", "--keep", "1",
		"--s3", "s3://backups/production", "--s3-endpoint", s3.URL, "--s3-access-key-id", "id", "--s3-secret", "s3")

	old.expectCommand(1, "backup schedule run offsite", "bucket does not exist")
	old.awaitFinding("backup_failed", "offsite", "backup schedule show offsite")
	old.expectCommand(0, "backup schedule show offsite", "failing", "next retry", "may have left a whole file")

	must(t, storage.CreateBucket("backups"))
	for range 2 {
		old.expectCommand(0, "backup schedule run offsite", "node n1 saved s3://backups/production/paceline_")
	}
	eventually(t, settleDeadline, "the deletion of the first backup", func() error {
		if n := len(objects()); n != 1 {
			return fmt.Errorf("there are %d objects", n)
		}
		return nil
	})
	old.expectCommand(0, "backup schedule set offsite --timeout 1h") // a patch of a row with results
	old.expectCommand(0, "audit list", "put-backup-schedule", "run-backup-schedule")
	old.killAll()

	saved := objects()[0].Key
	object, err := storage.GetObject("backups", saved, nil)
	must(t, err)
	content, err := io.ReadAll(object.Contents)
	must(t, err)
	file := filepath.Join(old.dir, "fetched.backup")
	must(t, os.WriteFile(file, content, 0o600))

	f := running(t, 1)
	f.expectCommand(0, "backup restore "+file+" --recovery-key-file "+key, "backup schedule offsite is paused")
	f.expectCanaries("orders")
	f.awaitFinding("backup_paused", "offsite", "--paused=false")

	f.expectCommand(5, "backup schedule set offsite --paused=false", "needs a recovery key")
	f.cli("cluster", "recovery-key", filepath.Join(f.dir, "recovery.key"))
	f.expectCommand(0, "backup schedule set offsite --paused=false", "active")
	for range 2 { // the second starts after the retention of the first
		f.expectCommand(0, "backup schedule run offsite")
	}
	if _, err := storage.HeadObject("backups", saved); err != nil {
		t.Errorf("the old cluster's backup: %v", err)
	}

	f.expectCommand(0, "backup schedule set offsite --s3-upload-only", "all (upload only)")
	f.expectCommand(0, "backup schedule run offsite", "not verified: the key may only upload")
	f.expectCommand(0, "backup schedule set offsite --s3-upload-only=false", "existing ones are deleted")
}

// TestScheduledBackupToDirectory waits for the calendar, before and after the leader dies.
func TestScheduledBackupToDirectory(t *testing.T) {
	t.Parallel()
	full(t)
	shared := t.TempDir()
	f := running(t, 3, "--backup-dir", shared)
	key := filepath.Join(f.dir, "recovery.key")
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 16})
	f.putCanaries("orders")
	f.cli("cluster", "recovery-key", key)

	f.cli("backup", "schedule", "set", "often", "--at", "* * * * *", "--keep", "1", "--dir", f.dir)
	f.expectCommand(1, "backup schedule run often", "outside the node's --backup-dir")
	f.expectCommand(0, "backup schedule set often --dir "+shared, "the node that leads")

	for round := range 2 {
		leader := f.leader()
		var files []string
		eventually(t, 5*settleDeadline, "a backup by "+leader.name, func() error {
			b, err := leader.cli().GetBackupSchedule(t.Context(), "often")
			if err != nil {
				return err
			}

			files, _ = filepath.Glob(filepath.Join(shared, "*"))
			if last := b.Status.LastSuccess; last.Node != leader.name || len(files) != 1 || files[0] != last.Location {
				return fmt.Errorf("the status is %+v, and the files are %v", b.Status, files)
			}
			return nil
		})

		f.expectCommand(0, "backup schedule show often")
		if out, code := paceline(t.Context(), "backup", "verify", files[0], "--recovery-key-file", key); code != 0 {
			t.Fatal(out)
		}
		if round == 0 {
			leader.kill()
		}
	}
}

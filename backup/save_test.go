package backup_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/backup"
	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// securedCluster has a recovery key, and has lost all artifacts.
type securedCluster struct {
	*fsmtest.Cluster
	backup.Artifacts
	key peer.Secret
}

func (c securedCluster) StrongState(context.Context) (*fsm.State, error) {
	return c.State().ForBackup(&fsm.KeyChain{Recovery: c.key.SealKey()}), nil
}

func (securedCluster) StateToSave(_ context.Context, s *fsm.State) (*fsm.State, error) { return s, nil }

func (securedCluster) RestoreState(context.Context, *fsm.State, string, func(fsm.CommitRestore) fsm.Command) (fsm.Result, error) {
	return fsm.Result{}, errors.ErrUnsupported
}

func (securedCluster) OpenSecret(context.Context, *fsm.Secret) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

// The fake seals a value by prefixing its name.
func (securedCluster) SealSecret(_ context.Context, name string, value []byte) (fsm.PutSecret, error) {
	return fsm.PutSecret{Secret: name, Sealed: append([]byte(name+"="), value...)}, nil
}

func (securedCluster) OpenSavedSecret(_ *fsm.State, _ string, s *fsm.Secret) ([]byte, error) {
	return s.Sealed[len(s.Name+"="):], nil
}

func (securedCluster) Read(context.Context, *fsm.Artifact) (io.ReadCloser, error) {
	return nil, errors.New("no node has it")
}

// saveAndVerify returns the summary that the file has. Whatever Save calls whole must pass.
func saveAndVerify(t *testing.T, c *fsmtest.Cluster, keys *store.Store) *client.BackupSummary {
	t.Helper()
	secured := securedCluster{Cluster: c, key: peer.NewSecret()}
	service := backup.New(backup.Config{Cluster: secured, Artifacts: secured, Store: keys, Log: slog.New(slog.DiscardHandler)})

	var file bytes.Buffer
	if summary, err := service.Save(t.Context(), &file, client.BackupOptions{}, nil); summary == nil {
		t.Fatal(err)
	}
	contents, err := archive.Verify(&file, secured.key.RecoveryText(), nil)
	if err != nil {
		t.Fatal("the saved file cannot be restored:", err)
	}
	return &contents.Summary
}

// Otherwise a schedule would delete the backups that have the dump.
func TestBackupIsIncompleteWhileADumpIsAwaited(t *testing.T) {
	c := cluster("c", dbTemplate, dbGroup)
	if s := saveAndVerify(t, c, nil); s.Incomplete() {
		t.Fatalf("volumes that never had data are missed: %+v", s.LeftOut)
	}

	c.Must(fsm.CommitBackup{Backup: "b", Loads: []fsm.PlannedLoad{{Group: "db"}}})
	if s := saveAndVerify(t, c, nil); !s.Incomplete() {
		t.Errorf("the backup is complete without the database: %+v", s)
	}
}

func TestLostArtifactOfAnOldVersionIsOnlyLeftOut(t *testing.T) {
	digest := fsm.DigestPrefix + strings.Repeat("a", 64)
	c := cluster("c",
		fsm.PutArtifact{Sent: true, Artifact: fsm.Artifact{Digest: digest, Size: 1, Programs: map[string]string{"start": ""}}},
		fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Artifact: digest, Command: "start"}},
	)
	expect := func(when string, isIncomplete bool) {
		t.Helper()
		if s := saveAndVerify(t, c, nil); len(s.LeftOut) != 1 || s.Incomplete() != isIncomplete {
			t.Errorf("%s: %+v", when, s.LeftOut)
		}
	}

	expect("the newest version has it", true)

	finishRollout := func() {
		if r := c.State().ActiveRollout("web"); r != nil {
			c.Must(fsm.AdvanceRollout{Group: "web", Revision: r.Revision, Term: fsmtest.Term, State: fsm.RolloutSucceeded})
		}
	}
	c.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", Version: 1, MinSize: 1, MaxSize: 1, Desired: 1}})
	finishRollout()
	c.Must(fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: "/web"}})
	expect("a group has that version", true)

	c.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", Version: 2, MinSize: 1, MaxSize: 1, Desired: 1}})
	expect("a rollout may return to it", true)

	finishRollout()
	expect("it is only kept for a later rollback", false)
}

// Verify refuses the whole file for one such key, and nodes cannot run it.
func TestKeyThatCannotBeRestoredFailsOnlyItsKeyspace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := storetest.New(t, nil, "n1")
		defer w.Close()
		keys := w.Nodes()["n1"].Store

		split := fsm.Keyspace{Name: "orders", Strategy: fsm.ByRange, Splits: []string{"m"}}
		staged := w.Must(fsm.StageKeyspace{Keyspace: split, Attempt: "a"}).Value.(*fsm.Keyspace)
		if err := keys.RestorePage(t.Context(), staged, 0, 0, []*store.Entry{{Key: "z", Number: 1}}); err != nil {
			t.Fatal(err)
		}
		w.Must(fsm.CommitBackup{Backup: "b", Attempt: "a", Keyspaces: 1}, fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "sound", Shards: 16}})

		s := saveAndVerify(t, w.Cluster, keys)
		if !s.Incomplete() || len(s.Parts) != 1 || s.Parts[0].Name != "keyspace/sound" {
			t.Errorf("it has %+v, and lacks %+v", s.Parts, s.LeftOut)
		}
	})
}

// Its keys could have entries that a cluster at the level of its state cannot read.
func TestABackupThatSpansARaiseOfTheLevelFails(t *testing.T) {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.LevelProducts})
	secured := &risingCluster{securedCluster: securedCluster{Cluster: c, key: peer.NewSecret()}}
	service := backup.New(backup.Config{Cluster: secured, Artifacts: secured, Log: slog.New(slog.DiscardHandler)})

	summary, err := service.Save(t.Context(), io.Discard, client.BackupOptions{}, nil)
	if summary != nil || fsm.KindOf(err) != fsm.Conflict {
		t.Errorf("got %+v: %v", summary, err)
	}
}

// risingCluster raises its level while its state is being saved.
type risingCluster struct{ securedCluster }

func (c *risingCluster) StateToSave(_ context.Context, s *fsm.State) (*fsm.State, error) {
	c.Must(fsm.RaiseLevel{To: fsm.LevelDefaults})
	return s, nil
}

package backup_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/backup"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// restorable is a world that accepts the restore of a state.
type restorable struct{ *world }

func (r restorable) RestoreState(ctx context.Context, s *fsm.State, _ string, commit func(fsm.CommitRestore) fsm.Command) (res fsm.Result, err error) {
	for cmd := range s.RestoreCommands() {
		if last, isLast := cmd.(fsm.CommitRestore); isLast {
			cmd = commit(last)
		}
		res, err = r.Propose(ctx, cmd)
		if err != nil {
			break
		}
	}
	return res, err
}

// emptyCluster returns a cluster without resources, and its backup service. Its name may be "".
func emptyCluster(t *testing.T, id, name string) (*world, *backup.Service) {
	w := &world{t: t, intercept: func(do func() error) error { return do() }}
	w.securedCluster = securedCluster{Cluster: fsmtest.New(), key: peer.NewSecret()}
	w.Must(fsm.InitCluster{ID: id}, fsm.RaiseLevel{To: fsm.NewestLevel})
	if name != "" {
		w.Must(fsm.NameCluster{To: name})
	}

	return w, backup.New(backup.Config{
		Cluster: restorable{w}, Consoles: w, Volumes: w, Files: w, Log: slog.New(slog.DiscardHandler),
		SpoolDir: t.TempDir(), Free: func() (int64, error) { return 1 << 40, nil },
	})
}

func TestARestoreKeepsTheClustersNameAndReportsAMissingOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source, saver := emptyCluster(t, "old", "production")
		var saved bytes.Buffer
		if _, err := saver.Save(t.Context(), &saved, client.BackupOptions{}, nil); err != nil {
			t.Fatal(err)
		}

		for name, wantsNote := range map[string]bool{"": true, "staging": false} {
			target, restorer := emptyCluster(t, "new", name)
			report, err := restorer.Restore(t.Context(), bytes.NewReader(saved.Bytes()), client.RestoreOptions{RecoveryKey: source.key.RecoveryText()}, nil)
			if err != nil {
				t.Fatal(err)
			}

			hasNote := strings.Contains(fmt.Sprint(report.Notes), "paceline cluster rename production")
			if got := target.State().ClusterName(); got != name || hasNote != wantsNote {
				t.Errorf("cluster %q is named %q after a restore, with the notes %v", name, got, report.Notes)
			}
		}
	})
}

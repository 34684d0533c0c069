package backup_test

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/backup"
	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/client/console"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// slowDump writes a byte each minute, and then waits before it exits.
type slowDump struct {
	writes int
	waits  time.Duration
}

// slowDumps are the dump commands of groups.
type slowDumps map[string]slowDump

func (d slowDumps) OpenConsole(ctx context.Context, i *fsm.Instance, _ uint64, _ console.Request) (*console.Conn, error) {
	near, far := net.Pipe()
	go func() {
		_ = console.Serve(context.WithoutCancel(ctx), console.OverStream(far), func(context.Context) (console.Command, error) {
			running, kill := context.WithCancel(ctx)
			return &slowCommand{slowDump: d[i.Group], running: running, kill: kill}, nil
		})
	}()
	return console.OverStream(near), nil
}

type slowCommand struct {
	slowDump
	running context.Context
	kill    func()
}

func (c *slowCommand) Write(b []byte) (int, error) { return len(b), nil }
func (c *slowCommand) CloseInput() error           { return nil }
func (c *slowCommand) Resize(uint16, uint16) error { return nil }
func (c *slowCommand) Close()                      { c.kill() }

func (c *slowCommand) Wait(stdout, _ io.Writer) (console.Exit, error) {
	for range c.writes {
		if _, err := io.WriteString(stdout, "x"); err != nil || !async.Sleep(c.running, time.Minute) {
			return console.Exit{Code: 137}, nil
		}
	}
	if !async.Sleep(c.running, c.waits) {
		return console.Exit{Code: 137}, nil
	}
	return console.Exit{}, nil
}

// withDumps returns a cluster with a healthy instance of each group, and its service.
func withDumps(dumps slowDumps) (securedCluster, *backup.Service) {
	c := securedCluster{Cluster: cluster("c"), key: peer.NewSecret()}
	c.Node(fsm.Node{Name: "n1"})

	template := dbTemplate
	template.Template.Backup = &fsm.BackupCommands{Dump: []string{"/dump"}, Restore: []string{"/load"}, Timeout: fsm.Duration(24 * time.Hour)}
	c.Must(template)
	for name := range dumps {
		c.Must(fsm.PutGroup{Group: fsm.Group{Name: name, Template: "db", MaxSize: 1, Desired: 1}})
		c.RunOnVolumes(name, name+"-1", "n1")
	}
	return c, backup.New(backup.Config{Cluster: c, Consoles: dumps, Log: slog.New(slog.DiscardHandler)})
}

func TestOnePartLeavesTimeForTheOthers(t *testing.T) {
	for name, test := range map[string]struct {
		first slowDump
		lacks string
	}{
		"it hangs":            {slowDump{1, 24 * time.Hour}, "timed out after 30m0s"},
		"it never ends":       {slowDump{1000, 0}, "timed out after 54m0s"},
		"it is merely large":  {slowDump{50, 0}, ""},
		"it hangs at its end": {slowDump{41, time.Hour}, "timed out after 46m0s"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, service := withDumps(slowDumps{"a": test.first, "b": {writes: 2}})
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()

			s, err := service.Save(ctx, io.Discard, client.BackupOptions{}, nil)
			if s == nil || !slices.Contains(s.VolumeIDs, c.State().AttachedVolumes("b").LoadID()) {
				t.Fatalf("%s: the second part is not saved: %+v, %v", name, s, err)
			}

			isSaved := slices.Contains(s.VolumeIDs, c.State().AttachedVolumes("a").LoadID())
			if isSaved != (test.lacks == "") || (!isSaved && !strings.Contains(s.LeftOut[0].Reason, test.lacks)) {
				t.Errorf("%s: %+v", name, s)
			}
		})
	}
}

func TestLastPartMayWriteOnlyAtItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, service := withDumps(slowDumps{"a": {1, 50 * time.Minute}})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()

		if _, err := service.Save(ctx, io.Discard, client.BackupOptions{}, nil); err != nil {
			t.Error(err)
		}
	})
}

func TestRunningInstanceIsDumped(t *testing.T) {
	// At size 0, the rollout ends before the version is tried.
	neverHealthy := func(deployedAtSize int) func(*fsmtest.Cluster) {
		return func(c *fsmtest.Cluster) {
			next := dbTemplate
			next.Template.HealthCheck = &fsm.HealthCheck{Type: fsm.CheckTCP}
			c.StopVolumeUsers("db")
			c.Must(next, fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db", Version: 2, MaxSize: 1, Desired: 1}})
			if deployedAtSize == 0 {
				c.Must(fsm.AdvanceRollout{Group: "db", Term: fsmtest.Term, Revision: fsm.AnyRevision, State: fsm.RolloutSucceeded})
			}

			c.Must(fsm.LaunchInstances{Group: "db", Term: fsmtest.Term, Launches: []fsm.Launch{{ID: "db-2", Node: "n1"}}})
			c.Report("db-2", fsm.Starting, "")
			c.Report("db-2", fsm.Running, fsm.Unhealthy)
		}
	}

	for name, test := range map[string]struct {
		trouble    func(*fsmtest.Cluster)
		goodCopies int
	}{
		"it is unhealthy":                 {func(c *fsmtest.Cluster) { c.Report("db-1", fsm.Running, fsm.Unhealthy) }, 1},
		"its volume is missing":           {func(c *fsmtest.Cluster) { c.ReportVolumes("db", "it was emptied") }, 0},
		"its version has never been well": {neverHealthy(1), 0},
		"nor was it tried in its rollout": {neverHealthy(0), 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, service := withDumps(slowDumps{"db": {writes: 1}})
			test.trouble(c.Cluster)

			s, err := service.Save(t.Context(), io.Discard, client.BackupOptions{}, nil)
			if err != nil || len(s.Parts) != 1 || len(s.VolumeIDs) != test.goodCopies || len(s.LeftOut) != 1-test.goodCopies {
				t.Errorf("%s: %+v, %v", name, s, err)
			}
		})
	}
}

func TestBackupAndRestoreDuringAStalledDeploy(t *testing.T) {
	inWorld(t, postgres, func(w *world) {
		tooLarge := dbTemplate
		tooLarge.Template.Resources.MemoryMiB = 1 << 20
		w.Must(tooLarge, fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db", Version: 2, MaxSize: 1, Desired: 1}})
		w.settle()

		w.write(savedRows)
		var file bytes.Buffer
		if _, err := w.service.Save(w.t.Context(), &file, client.BackupOptions{}, nil); err != nil {
			w.t.Fatal(err)
		}
		w.backup = file.Bytes()
		w.write(liveRows)

		contents, err := archive.Verify(&file, w.key.RecoveryText(), nil)
		if err != nil {
			w.t.Fatal(err)
		}
		if g, _ := contents.State.Groups.Get("db"); g.Version != 1 {
			t.Errorf("the saved state would load the dump with version %d", g.Version)
		}

		if _, err := w.restore(client.RestoreOptions{}); err != nil || w.served() != savedRows {
			t.Errorf("the live cluster serves %q: %v", w.served(), err)
		}
	})
}

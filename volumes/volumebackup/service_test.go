//go:build linux

package volumebackup_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/volumes"
	"github.com/pacelinehq/paceline/volumes/volumebackup"
)

// world has the volume of group db on node n1, with one file, and asks for it from n2. It runs in virtual time.
type world struct {
	*fsmtest.Cluster
	*volumes.Manager
	t     *testing.T
	asker *volumebackup.Service
	serve func(net.Conn)
	// beforePause runs when n1 has read the files, and its error is that of the pause.
	beforePause func(context.Context) error
}

func inWorld(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{Cluster: fsmtest.New(), t: t, beforePause: func(context.Context) error { return nil }}
		w.Manager = volumes.NewManager(volumes.Config{Node: "n1", Incarnation: 1, Cluster: w.Cluster, Store: volumes.NewStore(t.TempDir())})
		defer w.Close()

		w.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
		w.Node(fsm.Node{Name: "n1"})
		w.Node(fsm.Node{Name: "n2"})
		w.VolumeGroup("db")
		w.RunOnVolumes("db", "first", "n1")
		must(t, w.Store().Create(w.current()))
		must(t, os.WriteFile(w.file(), []byte("rows"), 0o600))

		w.asker = volumebackup.New(volumebackup.Config{Node: "n2", Cluster: w})
		defer volumebackup.New(volumebackup.Config{Node: "n1", Cluster: w, Volumes: w}).Close()
		test(w)
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (w *world) HandleVolumeStreams(serve func(net.Conn)) { w.serve = serve }

func (w *world) DialVolumeStream(context.Context, string) (net.Conn, error) {
	near, far := net.Pipe()
	w.serve(far)
	return near, nil
}

func (w *world) WaitIndex(ctx context.Context, index uint64) (*fsm.State, error) {
	if w.State().Index() < index {
		<-ctx.Done()
	}
	return w.State(), ctx.Err()
}

func (w *world) Pause(ctx context.Context, group string, limit time.Duration) (func() error, error) {
	if group != "db" || limit != 5*time.Second {
		w.t.Errorf("group %s is paused for %s", group, limit)
	}
	return func() error { return nil }, w.beforePause(ctx)
}

func (w *world) current() volumes.Identity {
	return volumes.IdentityOf("db", w.State().AttachedVolumes("db").Volumes[0])
}

func (w *world) file() string { return filepath.Join(w.Store().DataDir(w.current()), "file") }

func (w *world) save(to io.Writer) error {
	_, _, err := w.asker.SaveFiles(w.t.Context(), to, w.State(), w.State(), "db")
	return err
}

// beginLoad gives the group a new, empty volume that awaits files.
func (w *world) beginLoad() {
	w.Must(fsm.CommitBackup{Backup: "b", Attempt: "a", Again: true, Loads: []fsm.PlannedLoad{{Group: "db", Replaces: w.current().ID, Files: true}}})
	w.ReportVolumes("db", "")
	must(w.t, w.Store().Create(w.current()))
}

// beginDeploy gives the group another version, which does not start yet.
func (w *world) beginDeploy() {
	next, _ := w.State().Templates.Get("db")
	next.Args = []string{"converts"}
	w.Must(fsm.PutTemplate{Template: *next}, fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db", MaxSize: 1, Desired: 1}})
}

func (w *world) launchNextVersion() {
	w.beginDeploy()
	w.StopVolumeUsers("db")

	g, _ := w.State().Groups.Get("db")
	w.Must(fsm.LaunchInstances{Group: "db", Release: g.Release(), Term: fsmtest.Term, Launches: []fsm.Launch{{ID: "second", Node: "n1"}}})
}

func (w *world) restore(from io.Reader) error {
	_, err := w.asker.RestoreFiles(w.t.Context(), from, w.State(), "db")
	return err
}

func (w *world) fails(err error, want string) {
	w.t.Helper()
	text := ""
	if known, is := err.(*fsm.Error); is { //nolint:errorlint // it is not wrapped
		text = known.Hint
	}
	if err == nil || !strings.Contains(err.Error()+text, want) {
		w.t.Errorf("got %v, want %q", err, want)
	}
}

func TestFilesAreRestoredOnlyIntoNewVolumesThatAwaitThem(t *testing.T) {
	inWorld(t, func(w *world) {
		var stream bytes.Buffer
		must(w.t, w.save(&stream))
		whole := func() io.Reader { return bytes.NewReader(stream.Bytes()) }
		w.fails(w.restore(whole()), "no longer awaits files")

		w.beginLoad()
		w.fails(w.save(io.Discard), "is being restored")
		w.fails(w.restore(io.MultiReader(whole(), iotest.ErrReader(io.ErrUnexpectedEOF))), "cannot read the input")

		w.beginLoad()
		must(w.t, w.restore(whole()))
		if rows, err := os.ReadFile(w.file()); string(rows) != "rows" {
			w.t.Errorf("the file has %q: %v", rows, err)
		}
		w.fails(w.restore(whole()), "is not new")
	})
}

func TestAnEmptyVolumeIsNotRestoredAsAnEmptiedOne(t *testing.T) {
	inWorld(t, func(w *world) {
		w.beginLoad()
		unlock, err := w.LockToFill(w.t.Context(), w.current())
		must(w.t, err)

		must(w.t, os.WriteFile(w.file(), []byte("temporary"), 0o600))
		must(w.t, w.Store().Check(w.current()))
		must(w.t, os.Remove(w.file()))
		unlock()
		must(w.t, w.Store().Check(w.current()))
	})
}

func TestARollbackEndsARestore(t *testing.T) {
	inWorld(t, func(w *world) {
		w.beginLoad()
		stalled, feed := io.Pipe()
		defer func() { _ = feed.Close() }()

		time.AfterFunc(time.Minute, func() { w.Must(fsm.RollBackLoad{Group: "db", Attempt: "a"}) })
		w.fails(w.restore(stalled), "was replaced meanwhile")
	})
}

func TestWhatCountsIsCheckedInThePause(t *testing.T) {
	for want, change := range map[string]func(*world){
		"was replaced meanwhile":     (*world).beginLoad,
		"had files and is empty now": func(w *world) { must(w.t, os.Remove(w.file())) },
		"is missing":                 func(w *world) { w.ReportVolumes("db", "its disk is gone") },
		"cloned or reverted":         func(w *world) { must(w.t, w.Store().Hold("an old log")) },
		"was moved meanwhile": func(w *world) {
			w.Must(fsm.MoveVolumes{Group: "db", To: "n2"})
			w.FinishMove("db")
		},
		"has begun to run db v2": (*world).launchNextVersion,
	} {
		t.Run(want, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.beforePause = func(context.Context) error {
					change(w)
					return nil
				}
				w.fails(w.save(io.Discard), want)
			})
		})
	}
}

func TestAStalledDeployIsSaved(t *testing.T) {
	for _, stall := range []func(*world){(*world).beginDeploy, (*world).launchNextVersion} {
		inWorld(t, func(w *world) {
			stall(w)
			must(w.t, w.save(io.Discard))
		})
	}
}

func TestAPauseThatIsTooShortRecommendsADump(t *testing.T) {
	inWorld(t, func(w *world) {
		w.beforePause = func(context.Context) error { return volumes.ErrPauseExpired }
		w.fails(w.save(io.Discard), "save a dump instead")
	})
}

func TestANodeThatIsBehindSavesNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		behind := w.State()
		w.VolumeGroup("other")
		now := w.State()
		w.Replace(behind)

		_, _, err := w.asker.SaveFiles(w.t.Context(), io.Discard, now, now, "db")
		w.fails(err, "is behind")
	})
}

func TestANodeThatHangsIsTimedOut(t *testing.T) {
	inWorld(t, func(w *world) {
		w.beforePause = func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}
		w.fails(w.save(io.Discard), "has made no progress")
	})
}

func TestAGroupIsSavedOnceAtATime(t *testing.T) {
	inWorld(t, func(w *world) {
		var pausing atomic.Int64
		w.beforePause = func(context.Context) error {
			defer pausing.Add(-1)
			if pausing.Add(1) > 1 {
				w.t.Error("two saves pause the group at once")
			}
			async.Sleep(w.t.Context(), time.Minute)
			return nil
		}

		var wg sync.WaitGroup
		failures := make([]error, 2)
		for k := range failures {
			wg.Go(func() { failures[k] = w.save(io.Discard) })
		}
		wg.Wait()

		if slices.ContainsFunc(failures, func(err error) bool { return err != nil }) {
			w.t.Errorf("got %v", failures)
		}
	})
}

// stalledWriter blocks until it is closed.
type stalledWriter chan struct{}

func (s stalledWriter) Write(b []byte) (int, error) {
	<-s
	return len(b), nil
}

func TestAStalledTargetDelaysNoRestoreAndFailsNoSave(t *testing.T) {
	inWorld(t, func(w *world) {
		rows := make([]byte, 1<<20)
		_, _ = rand.Read(rows) // it never fails
		must(w.t, os.WriteFile(w.file(), rows, 0o600))

		var wg sync.WaitGroup
		defer wg.Wait()
		results := make(chan error, 2)
		stall := func() {
			target := make(stalledWriter)
			time.AfterFunc(8*time.Minute, func() { close(target) })
			wg.Go(func() { results <- w.save(target) })
			wg.Go(func() { <-target })
			synctest.Wait()
		}

		stall()
		var stream bytes.Buffer
		must(w.t, w.save(&stream))
		must(w.t, <-results)

		stall()
		w.beginLoad()
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Second)
		defer cancel()
		_, err := w.asker.RestoreFiles(ctx, &stream, w.State(), "db")
		must(w.t, err)
	})
}

func TestAHeldGroupIsNotSaved(t *testing.T) {
	inWorld(t, func(w *world) {
		snapshot := slices.Collect(w.State().RestoreCommands())
		w.launchNextVersion()
		w.Report("second", fsm.Starting, "")
		w.Report("second", fsm.Running, fsm.Healthy)

		w.Must(snapshot...)
		w.fails(w.save(io.Discard), "is held")
	})
}

func TestAGroupThatIsHeldWithTheVersionOfItsFilesIsSaved(t *testing.T) {
	inWorld(t, func(w *world) {
		vs := w.State().AttachedVolumes("db")
		vs.Held = "another version has the same number"
		w.fails(w.save(io.Discard), "is held")

		vs.Held, vs.HeldFor = "a secret was replaced", &fsm.EarlierVolumes{}
		must(w.t, w.save(io.Discard))
	})
}

func TestServiceRules(t *testing.T) {
	fsmtest.CheckRules(t, []fsmtest.Rule{
		{Name: "checked in the pause", File: "files.go", With: "cmp.Or(j.check(), ", Without: "cmp.Or(error(nil), "},
		{Name: "the saved version", File: "files.go", With: "j.checkVersions());", Without: "nil);"},
		{Name: "only awaited files", File: "files.go", With: "j.Restore && !vs.AwaitsFiles()", Without: "false"},
		{Name: "a restore takes no turn", File: "serve.go", With: "	if j.Restore {\n", Without: "	if j.Restore {\n_, _ = j.service.join(j.Group).awaitTurn(j.ctx)\n"},
		{Name: "one at a time", File: "queue.go", With: "make(chan struct{}, 1)", Without: "make(chan struct{}, 2)"},
		{Name: "temporary files are no data", File: "../store.go", With: " && !s.filling[id]", Without: ""},
	}, "TestWhatCounts|TestFilesAre|TestAGroupIs|TestAnEmptyVolume|TestAStalledTarget")
}

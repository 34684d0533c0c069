package backup_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

var beforeStart = client.RestoreOptions{LoadBeforeStart: []string{"volume/db"}}

func (w *world) wantServed(want ...string) {
	w.t.Helper()
	w.settle()
	if got := w.served(); !slices.Contains(want, got) {
		w.t.Errorf("clients are served %q, want one of %q", got, want)
	}
}

// explain returns the message and the hint of an error, or "".
func explain(err error) string {
	if known, is := errors.AsType[*fsm.Error](err); is {
		return known.Message + " " + known.Hint
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

func TestWhatWasRestoredIsServed(t *testing.T) {
	for name, test := range map[string]struct {
		program program
		options client.RestoreOptions
		failure string
	}{
		"a command that talks to its server":       {program: postgres},
		"a file that needs a restart":              {program: sqlite},
		"a file that the stop overwrites":          {program: redis, failure: "add --load-before-start volume/db"},
		"a file before the start":                  {program: redis, options: beforeStart},
		"a file that the program does not read":    {program: program{restoresFile: true, ignoresFile: true}, options: beforeStart, failure: "looks empty"},
		"a dump that does not load":                {program: program{refusesDump: true}, failure: "/load exited with status 3"},
		"a dump that does not load before a start": {program: program{refusesDump: true}, options: beforeStart, failure: "/load exited with status 3"},
		"files that fit the program":               {program: uploads},
		"files that the program crashes on":        {program: program{hasFiles: true, crashesOnDump: true}, failure: "3 of its instances have failed"},
		"data that the program crashes on":         {program: program{restoresFile: true, crashesOnDump: true}, failure: "3 of its instances have failed"},
		"a stop that takes long":                   {program: program{savesOnStop: true, stopTakes: 17 * time.Minute}},
		"an end that loses the data":               {program: program{endsAs: "exit status 0 after 2s"}, failure: "looks empty"},
		"a stop that saves only a part":            {program: program{abortsStop: "killed by signal KILL after 10s"}, failure: "longer stop timeout"},
		"a stop that fails":                        {program: program{abortsStop: "exit status 1 after 10s"}, failure: "did not shut down cleanly"},
		"a stop signal without a handler":          {program: program{abortsStop: "killed by signal TERM after 10s"}, failure: "did not shut down cleanly"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, test.program, func(w *world) {
				report, err := w.restore(test.options)
				if (err == nil) != (test.failure == "") || !strings.Contains(explain(err), test.failure) {
					w.t.Fatalf("got %q, want %q", explain(err), test.failure)
				}

				want, change := savedRows, "paceline volume revert db"
				if err != nil {
					want, change = liveRows, "is back on its earlier volumes"
				}
				if len(report.Changes) != 1 || !strings.Contains(report.Changes[0], change) || (len(report.Restored) == 0) != (err != nil) {
					w.t.Errorf("the report is %+v, want %q", report, change)
				}

				w.cutPower()
				w.wantServed(want)
			})
		})
	}
}

func TestARestoreCommandMayEndItsProgram(t *testing.T) {
	for reason, notes := range map[string]int{"exit status 0 after 2s": 0, "killed by signal KILL after 2s": 1} {
		inWorld(t, program{restoresFile: true, savesOnStop: true, endsAs: reason}, func(w *world) {
			report, err := w.restore(client.RestoreOptions{})
			if err != nil || len(report.Notes) != notes {
				w.t.Fatalf("%s: %+v, %v", reason, report, err)
			}

			w.cutPower()
			w.wantServed(savedRows)
		})
	}
}

func TestAProgramThatDiesOfItsStopSignalGetsNoWarning(t *testing.T) {
	inWorld(t, program{restoresFile: true, abortsStop: "killed by signal TERM after 10s"}, func(w *world) {
		if report, err := w.restore(client.RestoreOptions{}); err != nil || len(report.Notes) > 0 {
			w.t.Errorf("%+v, %v", report, err)
		}
	})
}

func TestASkippedDumpIsNotRestored(t *testing.T) {
	inWorld(t, postgres, func(w *world) {
		w.intercept = func(do func() error) error {
			err := do()

			w.mu.Lock()
			defer w.mu.Unlock()
			if w.State().IsLoading("db") {
				w.isGuarded = false
				w.Must(fsm.FinishLoad{Group: "db"})
			}
			return err
		}

		report, err := w.restore(client.RestoreOptions{})
		if got := explain(err); !strings.Contains(got, "its dump was skipped") || !strings.HasSuffix(got, "--again --only volume/db") {
			w.t.Errorf("got %q", got)
		}
		if len(report.Restored) != 0 || len(report.Changes) != 1 || !strings.Contains(report.Changes[0], "its dump was skipped; to return") {
			w.t.Errorf("the report is %+v", report)
		}
	})
}

func TestARolledBackRestoreIsRepeatedOnlyWithAgain(t *testing.T) {
	inWorld(t, redis, func(w *world) {
		_, _ = w.restore(client.RestoreOptions{})
		if _, err := w.restore(beforeStart); !strings.Contains(explain(err), "volume/db was rolled back") {
			w.t.Errorf("without --again: %v", err)
		}
		w.wantServed(liveRows)

		again := beforeStart
		again.Again = true
		if _, err := w.restore(again); err != nil {
			w.t.Fatal(err)
		}
		w.wantServed(savedRows)

		w.Must(fsm.RevertVolumes{Group: "db"})
		w.wantServed(liveRows)
	})
}

func TestTheDumpCheckCanBeSkipped(t *testing.T) {
	inWorld(t, redis, func(w *world) {
		w.mu.Lock()
		w.isGuarded = false
		w.mu.Unlock()

		if _, err := w.restore(client.RestoreOptions{SkipDumpCheck: []string{"volume/db"}}); err != nil {
			w.t.Fatal(err)
		}
		w.wantServed("")
	})
}

func TestASlowRestoreIsNotRolledBack(t *testing.T) {
	inWorld(t, postgres, func(w *world) {
		w.intercept = func(do func() error) error {
			async.Sleep(w.t.Context(), 20*time.Second)
			return do()
		}
		if _, err := w.restore(client.RestoreOptions{}); err != nil {
			w.t.Fatal(err)
		}
	})
}

// The next instance is healthy on what the disk has kept, and its dump is large enough.
func TestARestoreInterruptedBetweenItsInstances(t *testing.T) {
	inWorld(t, postgres, func(w *world) {
		go func() {
			for async.Sleep(w.t.Context(), 100*time.Millisecond) {
				for _, i := range w.State().Instances.All() {
					if i.Loading && i.State == fsm.Stopped {
						w.cutPower()
						return
					}
				}
			}
		}()

		if _, err := w.restore(client.RestoreOptions{}); !strings.Contains(explain(err), "has restarted") {
			w.t.Errorf("got %v", err)
		}
		w.wantServed(liveRows)
	})
}

var errLost = fsm.Errorf(fsm.UnknownOutcome, "", "", "no response")

func TestAnUnconfirmedFinishIsNoFailure(t *testing.T) {
	inWorld(t, postgres, func(w *world) {
		w.intercept = func(do func() error) error {
			w.mu.Lock()
			f := w.files[w.State().AttachedVolumes("db").LoadID()]
			isSynced := f != nil && f.synced == savedRows
			w.mu.Unlock()

			if isSynced {
				return errLost
			}
			return do()
		}

		if _, err := w.restore(client.RestoreOptions{}); fsm.KindOf(err) != fsm.UnknownOutcome {
			w.t.Errorf("got %q, want an unknown outcome", explain(err))
		}
	})
}

func TestTheLoadOfADeletedGroupIsRolledBack(t *testing.T) {
	inWorld(t, postgres, func(w *world) {
		w.mu.Lock()
		live := w.State().AttachedVolumes("db").DataID()
		w.Must(fsm.CommitBackup{Backup: "b", Attempt: "dead", Loads: []fsm.PlannedLoad{{Group: "db", Replaces: live}}}, fsm.DeleteGroup{Group: "db"})
		w.mu.Unlock()

		w.settle()
		if vs := w.State().AttachedVolumes("db"); vs.DataID() != live || vs.Loading != "" || w.State().Groups.Has("db") {
			w.t.Errorf("the volumes are %+v, want %s without a group", vs, live)
		}
	})
}

// faults happen at one call of a restore. Each gets every call, with the number of calls since that one.
var faults = map[string]func(w *world, since int, do func() error) error{
	"the restoring node dies": func(*world, int, func() error) error { return errLost },
	"the leader dies before an entry": func(_ *world, since int, do func() error) error {
		if since == 0 {
			return errLost
		}
		return do()
	},
	"the leader dies after an entry": func(_ *world, since int, do func() error) error {
		err := do()
		if since > 0 {
			return err
		}
		return errLost
	},
	"the volume's node loses power before": func(w *world, since int, do func() error) error {
		if since == 0 {
			w.cutPower()
		}
		return do()
	},
	"the volume's node loses power after": func(w *world, since int, do func() error) error {
		if since == 0 {
			defer w.cutPower()
		}
		return do()
	},
}

func TestARestoreInterruptedAtEachStep(t *testing.T) {
	tier.Require(t, tier.CI)
	tier.SkipWithRaceDetector(t)
	for name, fault := range faults {
		for _, test := range []struct {
			program program
			options client.RestoreOptions
		}{{program: postgres}, {program: sqlite}, {program: redis, options: beforeStart}, {program: uploads}} {
			t.Run(fmt.Sprint(name, test.program), func(t *testing.T) {
				const maxCalls = 50
				for step := range maxCalls {
					if !interrupt(t, test.program, test.options, step, fault) {
						return
					}
				}
				t.Errorf("a restore makes more than %d calls", maxCalls)
			})
		}
	}
}

// interrupt reports whether the restore has come as far as the step.
func interrupt(t *testing.T, p program, o client.RestoreOptions, step int, fault func(*world, int, func() error) error) (isReached bool) {
	inWorld(t, p, func(w *world) {
		var calls atomic.Int64
		w.intercept = func(do func() error) error {
			since := int(calls.Add(1)) - 1 - step
			if since < 0 {
				return do()
			}
			return fault(w, since, do)
		}

		_, err := w.restore(o)
		w.t.Logf("step %d: %v", step, err)
		isReached = int(calls.Load()) > step
		if strings.Contains(explain(err), "--skip-dump-check") {
			w.t.Errorf("step %d blames the dump: %s", step, explain(err))
		}

		want := savedRows
		if err != nil {
			want = liveRows
		}
		w.wantServed(want)
		w.cutPower()
		w.wantServed(want)
	})
	return isReached
}

func TestRestoreRules(t *testing.T) {
	fsmtest.CheckRules(t, []fsmtest.Rule{
		{Name: "synced before success", File: "load.go", With: "err := l.sync(ctx); err != nil", Without: "err := ctx.Err(); err != nil"},
		{Name: "no reboot before the sync", File: "load.go", With: "Sync(ctx, l.node,", Without: "Sync(ctx, func() *fsm.Node { n, _ := l.cfg.Cluster.State().Nodes.Get(l.node.Name); return n }(),"},
		{Name: "a second dump", File: "check.go", With: "case looksEmpty(restored, l.empty, l.saved):", Without: "case false:"},
		{Name: "the lease is renewed", File: "rollback.go", With: "RenewLoads{Attempt: r.attempt}", Without: "RenewLoads{}"},
		{Name: "files before the start", File: "../fsm/volume_load.go", With: "return vs.AwaitsFiles()", Without: "return false"},
		{Name: "health after files", File: "fileload.go", With: "!exists || g.Wanted() > 0", Without: "!exists || g.Wanted() > 1"},
		{Name: "the leader rolls back", File: "../scaling/stages.go", With: "case rollBack != nil:", Without: "case false:"},
	}, "TestWhatWasRestored|TestASlowRestore|TestARestoreInterrupted")
}

//go:build linux

package volumemove_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/volumes"
)

// at runs an action the first time that a step is reached.
func (w *world) at(step string, action func() error) {
	var done atomic.Bool
	w.onStep = func(reached string) error {
		if reached == step && !done.Swap(true) {
			return action()
		}
		return nil
	}
}

func (w *world) sourceDir() string {
	return w.store(source).DataDir(volumes.IdentityOf(group, w.set().Volumes[0]))
}

func TestMove(t *testing.T) {
	inWorld(t, func(w *world) {
		w.stopTime = 2 * time.Minute // much longer than the source waits for a silent target
		w.at("n2 sends SwitchVolumes", func() error {
			if got := w.directories(target); !slices.Equal(got, []string{"complete", "complete"}) {
				t.Error("before the switch, the target's directories are", got)
			}
			if p := w.progress(); p.Pass != 2 || p.Files != 4 || p.Bytes == 0 || p.Bytes != p.TotalBytes || p.CopiedBytes < p.Bytes {
				t.Errorf("the progress is %+v", p)
			}
			return nil
		})
		w.move()
		w.awaitRunning(target)

		if _, downtime := w.status(); downtime > time.Second {
			t.Errorf("the database was stopped for %s of virtual time", downtime)
		}
		if got := w.directories(source); !slices.Equal(got, []string{"retired", "retired"}) {
			t.Error("the source's directories are", got)
		}

		w.stopTime = time.Second
		w.state.Must(fsm.MoveVolumes{Group: group, To: source})
		w.awaitRunning(source)
	})
}

// TestInterruptionAtEachStep relies on the database, which checks its ledger at each start.
func TestInterruptionAtEachStep(t *testing.T) {
	crash := func(node string, outage time.Duration) func(*world) error {
		return func(w *world) error {
			w.crash(node, outage)
			return nil
		}
	}
	faults := map[string]func(w *world) error{
		"source restarts":  crash(source, time.Second),
		"source goes down": crash(source, 8*time.Second),
		"target restarts":  crash(target, time.Second),
		"target goes down": crash(target, 8*time.Second),
		"leader dies": func(*world) error {
			time.Sleep(time.Second) //archtest:ok virtual time
			return fsm.Errorf(fsm.UnknownOutcome, "", "", "the leader is gone")
		},
		"cancel": func(w *world) error {
			_, _ = w.state.Propose(w.t.Context(), fsm.CancelVolumeMove{Group: group}) // refused after the switch
			time.Sleep(time.Second)                                                   //archtest:ok virtual time
			return nil
		},
	}

	var steps []string
	inWorld(t, func(w *world) {
		w.onStep = func(step string) error {
			steps = append(steps, step)
			return nil
		}
		w.move()
		w.awaitRunning(target)
	})

	for name, fault := range faults {
		for k, step := range steps {
			isSimilar := slices.Index(steps, step) < k || (strings.Contains(step, "sends") && !strings.HasSuffix(step, "Volumes"))
			if isSimilar && !tier.Includes(tier.Nightly) {
				continue
			}

			t.Run(fmt.Sprintf("%s/%d %s", name, k, step), func(t *testing.T) {
				inWorld(t, func(w *world) { interrupt(w, k, fault, name == "cancel" && k < len(steps)-1) })
			})
		}
	}
}

func interrupt(w *world, at int, fault func(*world) error, isCanceled bool) {
	var reached atomic.Int64
	w.onStep = func(string) error {
		if reached.Add(1) == int64(at+1) {
			return fault(w)
		}
		return nil
	}
	w.move()

	if !isCanceled {
		w.awaitRunning(target)
		return
	}

	w.awaitRunning(source)
	sleep(3 * time.Second)
	if dirs := w.directories(target); len(dirs) > 0 || len(w.set().Copies) > 0 {
		w.t.Errorf("the target still has %q, and the set %+v", dirs, w.set().Copies)
	}
}

func TestCopyIsNotDeletedUnderItsWriter(t *testing.T) {
	inWorld(t, func(w *world) {
		w.at("n2 has sent volume-copy", func() error {
			w.state.Must(fsm.CancelVolumeMove{Group: group})
			time.Sleep(5 * time.Second) //archtest:ok virtual time
			if len(w.directories(target)) == 0 {
				t.Error("the copy was deleted before the pass had returned")
			}
			return nil
		})
		w.move()
		w.await("the deletion", func() bool { return w.set().Move == nil && len(w.set().Copies) == 0 })
	})
}

func TestRestartedTargetWritesNothingWhileTheSwitchMayCommit(t *testing.T) {
	inWorld(t, func(w *world) {
		var hasCrashed atomic.Bool
		w.onStep = func(step string) error {
			switch {
			case step == "n2 sends SwitchVolumes" && !hasCrashed.Swap(true):
				w.crash(target, time.Second)
			case hasCrashed.Load() && w.set().IsFrozen(): // the first process's proposal arrives late
				if step == "n2 sends volume-begin" {
					t.Error("the new process has begun to copy")
				}
				attempt := fsm.MoveAttempt{Group: group, Generation: w.set().Move.Generation, Attempt: 1}
				w.state.Must(fsm.SwitchVolumes{MoveAttempt: attempt})
			}
			return nil
		}
		w.move()
		w.awaitRunning(target)
	})
}

func TestSourceThawsWhenTheTargetIsSilent(t *testing.T) {
	inWorld(t, func(w *world) {
		w.at("n2 sends SwitchVolumes", func() error {
			time.Sleep(35 * time.Second) //archtest:ok virtual time
			if runsOn, _ := w.status(); runsOn != source || !strings.Contains(w.set().Move.Reason, "silent") {
				t.Errorf("the database runs on %q, and the move is %+v", runsOn, w.set().Move)
			}
			return nil
		})
		w.move()
		w.awaitRunning(target)
	})
}

func TestSlowFinalPassFails(t *testing.T) {
	inWorld(t, func(w *world) {
		w.stopTime = 9 * time.Minute
		w.onStep = func(step string) error {
			if strings.Contains(step, "final volume-copy") {
				time.Sleep(10 * time.Second) //archtest:ok virtual time
			}
			return nil
		}
		w.move()
		w.awaitFailure(1, "did not end within 10m")
	})
}

func TestNoFinalPassBesideAStrayProcess(t *testing.T) {
	inWorld(t, func(w *world) {
		w.stray.Store(true)
		w.at("n2 sends final volume-copy", func() error {
			t.Error("the final pass has begun")
			return nil
		})
		w.move()
		w.await("the failure", func() bool { return w.set().Move == nil || w.set().Move.Phase == fsm.MoveFailed })

		w.stray.Store(false)
		w.awaitFailure(1, "process 42 still uses the volume")
	})
}

func TestSourceRefusesRequestsOutOfTurn(t *testing.T) {
	inWorld(t, func(w *world) {
		proceed := make(chan struct{})
		w.at("n2 sends FreezeVolumes", func() error {
			<-proceed
			return nil
		})
		w.move()
		sleep(time.Second)

		header := `{"group":"db","generation":%d,"attempt":%d,"final":%t,"volume":%q}` + "\n"
		generation := w.set().Move.Generation
		for request, want := range map[string]string{
			"nonsense": "malformed",
			fmt.Sprintf(header, generation, 1, true, "data"):    "has not confirmed",
			fmt.Sprintf(header, generation, 2, false, "data"):   "is not the source",
			fmt.Sprintf(header, generation+1, 1, false, "data"): "is not the source",
			fmt.Sprintf(header, generation, 1, false, ".."):     "no such volume",
		} {
			_, err := w.node(source).handlers["volume-copy"](w.t.Context(), []byte(request))
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", request, err, want)
			}
		}

		close(proceed)
		w.awaitRunning(target)
	})
}

func TestFullDisk(t *testing.T) {
	for _, c := range []struct {
		step  string
		free  int64
		stops int
		files int
	}{
		{"n2 sends volume-begin", 200 << 20, 0, 0},
		{"n2 sends final volume-copy", 200 << 20, 1, 2},
		{"n2 sends final volume-copy", 1 << 20, 1, 0},
	} {
		inWorld(t, func(w *world) {
			w.at(c.step, func() error {
				w.free.Store(c.free)
				return nil
			})
			w.move()
			w.awaitFailure(c.stops, "must stay free; free up space there")

			files, err := filepath.Glob(filepath.Join(w.dir, target, "*/data/*"))
			if err != nil || len(files) != c.files {
				t.Errorf("%+v: the target has %q", c, files)
			}

			w.free.Store(1 << 40)
			w.move()
			w.awaitRunning(target)
		})
	}
}

func TestRefusalComesBeforeTheStop(t *testing.T) {
	inWorld(t, func(w *world) {
		must(t, os.MkdirAll(w.sourceDir()+strings.Repeat("/d", 300), 0o700))
		w.move()
		w.awaitFailure(0, "move it up")
	})
}

func TestEmptiedSourceIsNotCopied(t *testing.T) {
	inWorld(t, func(w *world) {
		dir := w.sourceDir()
		w.at("n2 sends final volume-copy", func() error { return os.Remove(filepath.Join(dir, "ledger")) })
		w.move()
		w.await("the end of the move", func() bool { return w.set().Move == nil || w.set().Move.Phase == fsm.MoveFailed })
		if w.set().Node != source {
			t.Error("the empty directory has become the volume")
		}
	})
}

func TestProgramIsFetchedBeforeTheStop(t *testing.T) {
	inWorld(t, func(w *world) {
		w.prefetch = func() error { return errors.New("the registry is down") }
		w.move()
		w.awaitFailure(0, "the registry is down")
	})
}

func TestMoveStopsTheInstanceOnlySoOften(t *testing.T) {
	inWorld(t, func(w *world) {
		w.onStep = func(step string) error {
			if step == "n2 sends final volume-copy" {
				return errUnreachable
			}
			return nil
		}
		w.move()
		w.awaitFailure(5, "connection was lost")
	})
}

func TestMoveWaitsForRuns(t *testing.T) {
	inWorld(t, func(w *world) {
		w.state.Must(
			fsm.StartRun{Group: group, Command: []string{fsm.SampleCommand}},
			fsm.PlaceRun{Group: group, Run: 1, ID: "run", Node: source, Term: fsmtest.Term},
		)
		w.report(source, "run", fsm.Starting, fsm.Running)
		w.move()

		sleep(time.Minute)
		if _, downtime := w.status(); w.set().Move.Phase != fsm.MoveWaiting || downtime > 0 || w.progress().Pass < 3 {
			t.Fatalf("the move is %+v at %+v", w.set().Move, w.progress())
		}

		w.report(source, "run", fsm.Failed)
		w.awaitRunning(target)
	})
}

package backupschedule_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/backup/backupschedule"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// world is a cluster with the schedule "hourly", which keeps two backups in memory.
type world struct {
	*fsmtest.Cluster
	t    *testing.T
	stop func()

	mu    sync.Mutex
	files map[string]bool
	// fault is what goes wrong: "save", "corrupt", "unreadable", "slow read", "dead disk", "delete", "list" or "hang",
	// or that a backup holds "b only" or "nothing".
	fault string
	hang  chan struct{}
	// abandon is that of the newest use of the target.
	abandon atomic.Pointer[func(error)]
}

func inWorld(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{Cluster: fsmtest.New(), t: t, files: map[string]bool{}, hang: make(chan struct{})}
		w.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel}, fsm.CloseCluster{Key: make([]byte, ed25519.PublicKeySize), DataKey: "k"})
		chain, _ := w.State().NewestKey()
		w.Must(fsm.UpdateKeyChain{Replaces: chain.Revision, Recovery: []byte{1}})
		w.set("hourly", func(*fsm.BackupSchedule) {})

		w.lead("n1")
		defer close(w.hang)
		defer func() { w.stop() }()
		test(w)
	})
}

func (w *world) set(name string, change func(*fsm.BackupSchedule)) {
	b := fsm.BackupSchedule{Name: name, At: "0 * * * *", Dir: "backups", Keep: 2, Timeout: fsm.Duration(10 * time.Minute)}
	change(&b)
	w.Must(fsm.PutBackupSchedule{Schedule: b})
}

func (w *world) lead(node string) {
	open := func(context.Context, *fsm.BackupSchedule) (backupschedule.Target, error) { return w, nil }
	loop := &backupschedule.Loop{Node: node, Cluster: w, Save: w.save, Open: open, Log: slog.New(slog.DiscardHandler)}

	ctx, cancel := context.WithCancel(w.t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = loop.Run(ctx, fsmtest.Term) })
	w.stop = func() {
		cancel()
		running.Wait()
	}
}

// pass lets time pass with a fault.
func (w *world) pass(d time.Duration, fault string) fsm.BackupStatus {
	w.mu.Lock()
	w.fault = fault
	w.mu.Unlock()

	synctest.Sleep(d)
	b, _ := w.State().BackupSchedules.Get("hourly")
	return b.Status
}

func (w *world) has(fault string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.fault == fault
}

func (w *world) save(_ context.Context, to io.Writer, _ []string) (fsm.BackupOutcome, error) {
	if w.has("hang") {
		<-w.hang
	}
	if w.has("save") {
		return fsm.BackupOutcome{}, errors.New("a shard has no leader")
	}

	sum := sha256.Sum256([]byte("all"))
	_, err := to.Write([]byte("all"))
	outcome := fsm.BackupOutcome{Bytes: 3, SHA256: hex.EncodeToString(sum[:]), Holds: "keyspace/a,keyspace/b"}
	switch {
	case w.has("b only"):
		outcome.Incomplete, outcome.Holds = true, "keyspace/b"
	case w.has("nothing"):
		outcome.Incomplete, outcome.Holds = true, ""
	}
	return outcome, err
}

func (w *world) Put(ctx context.Context, name string, write func(io.Writer) error, verify func(io.Reader) error) (unverified string, err error) {
	var file bytes.Buffer
	if err := errors.Join(write(&file), ctx.Err()); err != nil {
		return "", err
	}
	if w.has("corrupt") {
		file.Bytes()[0] ^= 1
	}

	w.add(name) // a file that is rejected may not be removable
	switch {
	case w.has("unreadable"):
		return "access denied", nil
	case w.has("slow read"):
		<-ctx.Done()
		return "", ctx.Err()
	case w.has("dead disk"):
		(*w.abandon.Load())(errors.New("no response"))
		<-w.hang
	}
	return "", verify(&file)
}

func (w *world) OnHang(abandon func(error)) { w.abandon.Store(&abandon) }

func (w *world) add(name string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.files[name] = true
}

func (w *world) List(context.Context, string) ([]string, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	names := slices.Sorted(maps.Keys(w.files))
	if w.fault == "list" {
		names = names[:len(names)-1]
	}
	return names, nil
}

func (w *world) Delete(_ context.Context, name string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.fault == "delete" {
		return errors.New("access denied")
	}
	delete(w.files, name)
	return nil
}

func (w *world) DeleteUnfinished(context.Context, string) error { return nil }
func (w *world) Location(name string) string                    { return "/backups/" + name }

// expect compares the files by their times of day.
func (w *world) expect(want ...string) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()

	var got []string
	for name := range w.files {
		_, clock, _ := strings.Cut(name, "T")
		got = append(got, clock[:4])
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		w.t.Errorf("the files are of %v, want %v", got, want)
	}
}

func TestOnlyRecordedBackupsAreDeleted(t *testing.T) {
	inWorld(t, func(w *world) {
		w.add("paceline_c_hourly_19990101T000100Z_1.backup") // of a copy of this cluster
		w.add("paceline_other_hourly_19990101T000200Z_1.backup")

		status := w.pass(4*time.Hour+time.Minute, "")

		w.expect("0001", "0002", "0300", "0400")
		if len(status.Files) != 2 || status.LastSuccess.Node != "n1" {
			t.Errorf("the status is %+v", status)
		}
	})
}

func TestFailuresDeleteNothingAndAreRetried(t *testing.T) {
	inWorld(t, func(w *world) {
		w.pass(2*time.Hour+time.Minute, "")
		if status := w.pass(time.Hour-30*time.Second, "corrupt"); !strings.Contains(status.Last.Error, "differ") {
			t.Errorf("the last attempt is %+v", status.Last)
		}
		if status := w.pass(10*time.Minute, "save"); status.Failures != 4 { // after 1, 3 and 7 minutes
			t.Errorf("%d failures", status.Failures)
		}
		w.expect("0100", "0200", "0300")

		if status := w.pass(10*time.Minute, ""); status.Failures != 0 {
			t.Errorf("the status is %+v", status)
		}
		w.expect("0200", "0300", "0315") // the corrupt one does not count
	})
}

func TestRetentionReportsItsFailures(t *testing.T) {
	for _, fault := range []string{"delete", "list"} {
		inWorld(t, func(w *world) {
			w.pass(2*time.Hour+time.Minute, "")
			if status := w.pass(2*time.Hour, fault); status.RetentionError == "" || status.Failures > 0 {
				t.Errorf("%s: the status is %+v", fault, status)
			}
			w.expect("0100", "0200", "0300", "0400")

			if status := w.pass(time.Hour, ""); status.RetentionError != "" {
				t.Error(status.RetentionError)
			}
			w.expect("0400", "0500")
		})
	}
}

func TestNextLeaderRepeatsAnInterruptedBackup(t *testing.T) {
	inWorld(t, func(w *world) {
		w.pass(time.Hour+time.Minute, "hang")
		w.stop()
		w.pass(3*time.Hour, "")

		w.lead("n2")
		if status := w.pass(30*time.Minute, ""); status.LastSuccess.Node != "n2" || status.Failures > 0 {
			t.Errorf("the status is %+v", status)
		}
		w.expect("0401") // one for all that were missed
	})
}

func TestHangingTargetBlocksNoOtherSchedule(t *testing.T) {
	inWorld(t, func(w *world) {
		w.set("other", func(b *fsm.BackupSchedule) { b.At = "5 1 * * *" })
		w.pass(time.Hour+time.Minute, "hang")

		if status := w.pass(20*time.Minute, ""); !strings.Contains(status.Last.Error, "still hangs") {
			t.Errorf("the last attempt is %+v", status.Last)
		}
		w.expect("0110")
	})
}

func TestPausedScheduleSavesOnlyOnRequestAndDeletesNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		w.set("hourly", func(b *fsm.BackupSchedule) { b.Paused = true })
		for range 3 {
			w.Must(fsm.RequestBackup{Schedule: "hourly"})
			w.pass(70*time.Minute, "")
		}
		w.expect("0000", "0110", "0220")
	})
}

func TestIncompleteBackupIsRetriedAndDisplacesNoGoodCopy(t *testing.T) {
	inWorld(t, func(w *world) {
		w.set("hourly", func(b *fsm.BackupSchedule) { b.At = "0 1-23/2 * * *" })
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "a", Shards: 1}}, fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "b", Shards: 1}})
		good := w.pass(4*time.Hour+30*time.Minute, "").LastSuccess

		if status := w.pass(2*time.Hour+20*time.Minute, "b only"); status.Failures != 4 || status.LastSuccess != good {
			t.Errorf("after three retries, the status is %+v", status)
		}
		w.expect("0100", "0300", "0500") // the retries have added nothing

		w.pass(2*time.Hour, "b only")
		w.pass(4*time.Hour, "nothing")
		w.expect("0100", "0300", "0500", "0700", "0900", "1100")

		w.pass(15*time.Minute, "b only")
		if status := w.pass(10*time.Minute, ""); status.Failures != 0 {
			t.Errorf("the status is %+v", status)
		}
		w.expect("0300", "0700", "1100", "1300", "1311")
	})
}

func TestIncompleteBackupsDelayNoRetryOfAFailure(t *testing.T) {
	inWorld(t, func(w *world) {
		w.pass(5*time.Hour-time.Minute, "nothing")
		w.pass(90*time.Second, "save")
		if status := w.pass(2*time.Minute, ""); status.Failures != 0 {
			t.Errorf("the status is %+v", status)
		}
	})
}

package conditions_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/pacelinehq/paceline/cluster/wal"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/conditions"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// elapse lets virtual time pass inside a synctest bubble.
func elapse(d time.Duration) {
	//archtest:ok virtual time of testing/synctest: nothing waits
	synctest.Sleep(d)
}

// world is a leader, and one node n1 with a monitor.
type world struct {
	*fsmtest.Cluster
	monitor  *conditions.Monitor
	progress *conditions.LogProgress
	// frozen is the node's state while it does not apply the log.
	frozen atomic.Pointer[fsm.State]
	silent atomic.Bool
	writes atomic.Int64
}

type replica struct{ *world }

func (replica) Halted() error { return nil }

func (r replica) State() *fsm.State {
	if s := r.frozen.Load(); s != nil {
		return s
	}
	return r.Cluster.State()
}

func (w *world) Collect(_ context.Context, index uint64) map[string]conditions.Report {
	if w.silent.Load() {
		return nil
	}
	w.progress.LeaderHas(index)
	return map[string]conditions.Report{"n1": {Incarnation: 1, Conditions: w.monitor.Current()}}
}

func (w *world) Propose(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	w.writes.Add(1)
	return w.Cluster.Propose(ctx, c)
}

// start runs a world until the test ends. It must be called in a synctest bubble.
func start(t *testing.T, checks ...conditions.Check) *world {
	w := &world{Cluster: fsmtest.New()}
	w.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel}, fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: 1}})
	w.progress = conditions.NewLogProgress(replica{w})
	w.monitor = conditions.NewMonitor(w.Now, slog.New(slog.DiscardHandler), append(checks, w.progress.Check)...)

	var wg sync.WaitGroup
	wg.Go(func() { w.monitor.Run(t.Context()) })
	wg.Go(func() {
		_ = conditions.NewRecorder("n1", w, w, slog.New(slog.DiscardHandler)).Run(t.Context(), fsmtest.Term)
	})
	t.Cleanup(wg.Wait)
	return w
}

// expect waits, and compares the types of the recorded conditions.
func (w *world) expect(t *testing.T, after time.Duration, want ...fsm.ConditionType) {
	t.Helper()
	elapse(after)
	n, _ := w.State().Nodes.Get("n1")
	var got []fsm.ConditionType
	for _, c := range n.Conditions {
		got = append(got, c.Type)
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("after %s the node has %v, want %v", after, got, want)
	}
}

// write commits an entry.
func (w *world) write() { w.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n2", Incarnation: 1}}) }

func TestDiskConditionsComeAndGoInTime(t *testing.T) {
	const gib = 1 << 30
	roomy := conditions.Space{Total: 100 * gib, Free: 3 * gib}
	for name, c := range map[string]struct {
		space conditions.Space
		err   error
		hangs bool
		want  []fsm.ConditionType
	}{
		"small but empty": {space: conditions.Space{Total: gib / 4, Free: gib / 5}},
		"out of files":    {space: roomy, err: syscall.EMFILE},
		"low":             {space: conditions.Space{Total: 100 * gib, Free: gib}, want: []fsm.ConditionType{fsm.ConditionDiskLow}},
		"full":            {space: conditions.Space{Total: gib, Free: 1 << 20}, want: []fsm.ConditionType{fsm.ConditionDiskFull}},
		"no inodes":       {space: conditions.Space{Total: gib, Free: gib, OutOfInodes: true}, want: []fsm.ConditionType{fsm.ConditionDiskFull}},
		"over quota":      {space: roomy, err: syscall.EDQUOT, want: []fsm.ConditionType{fsm.ConditionDiskFull}},
		"read-only":       {space: roomy, err: syscall.EROFS, want: []fsm.ConditionType{fsm.ConditionDiskStalled}},
		"hanging":         {space: roomy, hangs: true, want: []fsm.ConditionType{fsm.ConditionDiskStalled}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var broken atomic.Bool
				repaired := make(chan struct{})
				w := start(t, conditions.Disk("/data", func(string) (conditions.Space, error) {
					if !broken.Load() {
						return roomy, nil
					}
					if c.hangs {
						<-repaired
					}
					return c.space, c.err
				}))
				w.expect(t, 2*time.Second+time.Millisecond) // just after a probe

				broken.Store(true)
				w.expect(t, 15*time.Second, c.want...)
				w.expect(t, time.Minute, c.want...)

				broken.Store(false)
				close(repaired)
				w.expect(t, 30*time.Second)
			})
		})
	}
}

func TestProbeDir(t *testing.T) {
	dir := t.TempDir()
	if space, err := conditions.ProbeDir(dir); err != nil || space.Total == 0 {
		t.Errorf("got %+v, %v", space, err)
	}
	if _, err := conditions.ProbeDir(filepath.Join(dir, "missing")); err == nil {
		t.Error("a missing directory can be written")
	}
}

func TestWritesAreBounded(t *testing.T) {
	for name, c := range map[string]struct {
		fails  func(run int) bool
		writes int64
	}{
		"a fault that flaps": {func(run int) bool { return run%4 == 0 }, 1},
		"a single failure":   {func(run int) bool { return run%30 == 0 }, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			run := 0
			w := start(t, conditions.Store("/data/store", func() error {
				run++
				if c.fails(run) {
					return fmt.Errorf("attempt %d failed", run)
				}
				return nil
			}))
			elapse(10 * time.Minute)
			if got := w.writes.Load(); got != c.writes {
				t.Errorf("%s: %d writes, want %d", name, got, c.writes)
			}
		})
	}
}

type deadEngine struct{}

func (deadEngine) Name() string               { return "docker" }
func (deadEngine) Ping(context.Context) error { return errors.New("is not responding") }

func TestSilentNodeKeepsItsConditions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := start(t,
			conditions.Appends("the log", func() time.Duration { return time.Minute }),
			conditions.Store("/data/store", func() error { return fmt.Errorf("opening: %w", &wal.DamagedError{File: "1.seg"}) }),
			conditions.Driver(deadEngine{}),
			conditions.Ports(func(context.Context) map[int]string { return map[int]string{8080: "in use"} }))
		all := []fsm.ConditionType{fsm.ConditionDiskStalled, fsm.ConditionStoreDamaged, fsm.ConditionDriverDown, fsm.ConditionPortNotOpen}
		w.expect(t, 15*time.Second, all...)

		w.silent.Store(true)
		w.expect(t, time.Minute, all...)
	})
}

func TestLogNotApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := start(t)
		for range 20 { // always behind, but making progress
			w.frozen.Store(w.State())
			w.write()
			w.expect(t, 3*time.Second)
		}

		w.frozen.Store(w.State())
		w.expect(t, time.Minute) // idle, with nothing to apply
		w.write()
		w.expect(t, 15*time.Second, fsm.ConditionLogNotApplied)

		w.frozen.Store(nil)
		w.expect(t, 30*time.Second)
	})
}

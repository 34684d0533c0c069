package history_test

import (
	"context"
	"errors"
	"iter"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/history"
)

// world is stores that share one state, in virtual time, which begins at a full hour.
type world struct {
	*fsmtest.Cluster
	t          testing.TB
	nodes      sync.Map
	maxBytes   uint64
	registerer prometheus.Registerer
	fetched    atomic.Int64 // bytes
}

// member is one node. While it is blind it misses changes, while it is old it
// does not know the call, and while it is slow it answers at the last moment.
type member struct {
	*history.Store
	*fsmtest.Cluster
	dir              string
	blind, old, slow atomic.Bool
	used             atomic.Int64 // of a disk of 1 GiB
	stop             func()
}

func inWorld(t *testing.T, run func(t *testing.T, w *world)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &world{Cluster: fsmtest.New(), t: t}
		w.Must(fsm.InitCluster{ID: "01TESTCLUSTER"}, fsm.RaiseLevel{To: fsm.NewestLevel})
		w.Must(fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: fsm.SampleCommand, PricePerHour: 3}})
		w.create("web")
		run(t, w)
	})
}

func (w *world) create(group string) {
	w.Must(fsm.PutGroup{Group: fsm.Group{Name: group, Template: "web", Desired: 2, MaxSize: 100}})
}

func (w *world) start(name string) *member { return w.startIn(name, w.t.TempDir(), false) }

func (w *world) startIn(name, dir string, blind bool) *member {
	if !w.State().Nodes.Has(name) {
		w.Node(fsm.Node{Name: name})
	}
	m := &member{Cluster: w.Cluster, dir: dir}
	m.blind.Store(blind)
	m.Store = history.New(history.Config{Dir: dir, Node: name, Cluster: m, Peers: w, Free: m.free, MaxBytes: w.maxBytes, Registerer: w.registerer})
	w.nodes.Store(name, m)
	m.stop = w.background(m.Store.Run)
	return m
}

func (w *world) background(run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { run(ctx) })
	stop = func() {
		cancel()
		wg.Wait()
	}
	w.t.Cleanup(stop)
	synctest.Wait()
	return stop
}

func (w *world) AskHistory(ctx context.Context, node string, request []byte) ([]byte, error) {
	found, _ := w.nodes.Load(node)
	m, ok := found.(*member)
	if !ok || m.old.Load() {
		return nil, errors.New("the method is not known")
	}
	if m.slow.Load() {
		select {
		case <-time.After(4 * time.Second):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	answer, err := m.Serve(ctx, request)
	w.fetched.Add(int64(len(answer)))
	return answer, err
}

func (m *member) free() (int64, error) { return 1<<30 - m.used.Load(), nil }

func (m *member) Stale() time.Duration {
	if m.blind.Load() {
		return time.Hour
	}
	return 0
}

func (m *member) Watch(ctx context.Context, from uint64) iter.Seq2[fsm.ChangeSet, error] {
	return func(yield func(fsm.ChangeSet, error) bool) {
		for set, err := range m.Cluster.Watch(ctx, from) {
			if !m.blind.Load() && !yield(set, err) {
				return
			}
		}
	}
}

func (w *world) web() *fsm.Group {
	g, _ := w.State().Groups.Get("web")
	return g
}

func load(total float64) fsm.Reading {
	return fsm.Reading{Metric: "requests", Total: total, Value: total / 2}
}

// evaluate records an evaluation for each reading, 5 s apart.
func (w *world) evaluate(size int, readings ...fsm.Reading) {
	for _, r := range readings {
		round := fsm.RecordRound{Term: fsmtest.Term, Revision: w.State().Revision()}
		o := fsm.Observation{At: time.Now(), Interval: fsm.Duration(5 * time.Second), Serving: 2, Readings: []fsm.Reading{r}}
		round.Add("web", &fsm.Evaluation{Observation: o, From: w.web().Desired, To: size}, "")
		w.Must(round)
		<-time.After(5 * time.Second)
	}
	synctest.Wait()
}

// rows returns a node's CSV without the header, the date and the hour.
func (w *world) rows(m *member, step time.Duration) string {
	w.t.Helper()
	s, err := m.Series(w.t.Context(), w.web(), history.Query{Step: step})
	var out strings.Builder
	if err != nil || s.WriteCSV(&out) != nil {
		w.t.Fatal(err)
	}
	return strings.ReplaceAll(strings.Join(strings.Fields(out.String())[1:], " "), "2000-01-01T00:", "")
}

func (w *world) expect(m *member, step time.Duration, want string) {
	w.t.Helper()
	if got := w.rows(m, step); got != want {
		w.t.Errorf("got  %.300s\nwant %.300s", got, want)
	}
}

func (w *world) tryImport(m *member, csv string) error {
	s, err := history.ReadCSV(strings.NewReader(csv))
	if err == nil {
		_, err = m.Import(w.t.Context(), w.web(), s)
	}
	return err
}

func (w *world) mustImport(m *member, csv string) {
	w.t.Helper()
	if err := w.tryImport(m, csv); err != nil {
		w.t.Fatal(err)
	}
}

// decisions returns all that a node has, as if the state had none.
func (w *world) decisions(m *member) []*fsm.Decision {
	w.t.Helper()
	next := &fsm.Decision{ID: w.State().BasisOf(w.web()).Memory.Evaluations + 1, At: time.Now()}
	list, err := m.Decisions(w.t.Context(), w.web(), next, history.DecisionQuery{Limit: 1000})
	if err != nil {
		w.t.Fatal(err)
	}
	return list
}

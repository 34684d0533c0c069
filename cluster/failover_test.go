package cluster_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// writers write distinct templates through the running nodes until stopped.
type writers struct {
	wg    sync.WaitGroup
	stop  atomic.Bool
	mu    sync.Mutex
	acked []string
	errs  []error
	count atomic.Int64
}

// write starts n writers on each of the given nodes.
func write(t testing.TB, n int, nodes ...*node) *writers {
	w := &writers{}
	for _, node := range nodes {
		c := node.Cluster
		for k := range n {
			w.wg.Go(func() {
				for i := 0; !w.stop.Load(); i++ {
					name := fmt.Sprintf("%s-%d-%d", node.name, k, i)
					ctx, cancel := context.WithTimeout(context.Background(), patience)
					_, err := c.Propose(ctx, put(name))
					cancel()
					w.mu.Lock()
					if err != nil {
						w.errs = append(w.errs, err)
					} else {
						w.acked = append(w.acked, name)
					}
					w.mu.Unlock()
					w.count.Add(1)
				}
			})
		}
	}
	t.Cleanup(w.halt)
	return w
}

// halt stops the writers and waits for their last writes.
func (w *writers) halt() {
	w.stop.Store(true)
	w.wg.Wait()
}

// progress waits until n more writes are done.
func (w *writers) progress(t testing.TB, n int64) {
	t.Helper()
	want := w.count.Load() + n
	eventually(t, "the writers go on", func() error {
		if got := w.count.Load(); got < want {
			return fmt.Errorf("%d of %d writes", got, want)
		}
		return nil
	})
}

// end stops the writers and checks every acknowledged write on a node: there,
// once.
func (w *writers) end(t testing.TB, n *node) {
	t.Helper()
	w.halt()
	for _, err := range w.errs[:min(len(w.errs), 5)] {
		t.Errorf("a write failed: %v", err)
	}
	s, err := n.StrongState(within(t))
	must(t, err)
	for _, name := range w.acked {
		row, ok := s.Templates.Get(name)
		if !ok {
			t.Errorf("the acknowledged write %s is lost", name)
		} else if row.Version != 1 {
			t.Errorf("the write %s was applied %d times", name, row.Version)
		}
	}
	if len(w.acked) == 0 {
		t.Error("no write was acknowledged")
	}
}

// other returns the node that is not among the followers. On a starved machine one of them may
// lead by now, and to end that one would fail its own writers.
func (f *fleet) other(followers []*node) *node {
	return f.nodes[slices.IndexFunc(f.nodes, func(n *node) bool { return !slices.Contains(followers, n) })]
}

func TestLeaderEndsUnderLoad(t *testing.T) {
	tier.Require(t, tier.CI)
	for how, end := range map[string]func(*fleet, *node){"killed": (*fleet).kill, "stopped": (*fleet).stop} {
		t.Run(how, func(t *testing.T) {
			f := running(t, 3)
			followers := f.followers()
			w := write(t, 8, followers...)
			w.progress(t, 200)
			end(f, f.other(followers))
			w.progress(t, 200)
			w.end(t, f.leader())
		})
	}
}

func TestWritesAcceptedByTheStoppingLeaderAreAnswered(t *testing.T) {
	f := running(t, 3)
	leader := f.leader()
	ctx := within(t)
	var wg sync.WaitGroup
	results := make(chan error, 50)
	for i := range 50 {
		wg.Go(func() {
			_, err := leader.Propose(ctx, put(fmt.Sprintf("t%d", i)))
			results <- err
		})
	}
	f.until("some writes are accepted", func() bool { return leader.State().Templates.Len() > 0 })
	f.stop(leader)
	wg.Wait()
	for range 50 {
		if err := <-results; err != nil && fsm.KindOf(err) != fsm.Unavailable {
			t.Errorf("a write ended with %v", err)
		}
	}
}

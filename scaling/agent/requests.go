package agent

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// proxiesTimeout bounds one round of questions to the proxies.
	proxiesTimeout = 2 * time.Second
	// silentNodeWait is how long a drain waits for a node that has never responded to it.
	silentNodeWait = 5 * time.Second
)

// Proxies are the proxies of all nodes.
type Proxies interface {
	// Busy returns, for each node that responds, those of the instances to which its proxy has requests in flight or
	// may send new ones.
	Busy(ctx context.Context, instances []string) map[string][]string
}

// requestWatcher finds out when draining instances have no requests left. It asks about all of them in one round,
// so the number of calls does not grow with the size of a scale-in.
type requestWatcher struct {
	cluster fsm.Cluster
	proxies Proxies
	wake    chan struct{}

	mu    sync.Mutex
	waits map[string]*requestWait // by instance
}

// requestWait is the wait for the requests of one instance.
type requestWait struct {
	since time.Time
	// busy is the last response of each node that has responded. Only the watcher's goroutine uses it.
	busy map[string]bool
	idle chan struct{}
}

func newRequestWatcher(c fsm.Cluster, p Proxies) *requestWatcher {
	return &requestWatcher{cluster: c, proxies: p, wake: make(chan struct{}, 1), waits: map[string]*requestWait{}}
}

// watch returns a channel that yields once the instance is idle. The caller must call forget when it stops waiting.
func (r *requestWatcher) watch(id string) (idle <-chan struct{}, forget func()) {
	wait := &requestWait{since: time.Now(), busy: map[string]bool{}, idle: make(chan struct{}, 1)}

	r.mu.Lock()
	r.waits[id] = wait
	r.mu.Unlock()
	notify(r.wake)

	return wait.idle, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.waits, id)
	}
}

// run asks the proxies while there are waits, until ctx ends.
func (r *requestWatcher) run(ctx context.Context) {
	for {
		select {
		case <-r.wake:
		case <-ctx.Done():
			return
		}

		for ctx.Err() == nil && r.round(ctx) {
			async.Sleep(ctx, drainLook)
		}
	}
}

// round asks all nodes once, and reports whether an instance is still busy.
func (r *requestWatcher) round(ctx context.Context) (again bool) {
	r.mu.Lock()
	waits := maps.Clone(r.waits)
	r.mu.Unlock()
	if len(waits) == 0 {
		return false
	}

	ids := slices.Sorted(maps.Keys(waits))
	asking, cancel := context.WithTimeout(ctx, proxiesTimeout)
	defer cancel()
	responses := r.proxies.Busy(asking, ids)

	s := r.cluster.State()
	for _, id := range ids {
		wait := waits[id]
		for node, busy := range responses {
			wait.busy[node] = slices.Contains(busy, id)
		}

		if wait.isIdle(s, time.Now()) {
			notify(wait.idle)
		} else {
			again = true
		}
	}
	return again
}

// isIdle reports whether no node needs the instance any more. Silence is no proof: a node that was busy stays so until
// it responds or is down. One that has never responded gets a short time, or it would make every drain last its bound.
func (w *requestWait) isIdle(s *fsm.State, now time.Time) bool {
	for name, node := range s.Nodes.All() {
		busy, responded := w.busy[name]
		if !responded {
			busy = now.Sub(w.since) < silentNodeWait
		}
		if busy && node.State != fsm.NodeStateDown {
			return false
		}
	}
	return true
}

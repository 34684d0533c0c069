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
	// urgentWait takes the place of both for a drain during which the group is down, and urgentLook that of drainLook.
	urgentWait = 300 * time.Millisecond
	urgentLook = 20 * time.Millisecond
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
	// urgent says that no other instance serves until this one has stopped.
	urgent bool
	// busy is the last response of each node that has responded. Only the watcher's goroutine uses it.
	busy map[string]bool
	idle chan struct{}
}

func newRequestWatcher(c fsm.Cluster, p Proxies) *requestWatcher {
	return &requestWatcher{cluster: c, proxies: p, wake: make(chan struct{}, 1), waits: map[string]*requestWait{}}
}

// watch returns a channel that yields once the instance is idle. The caller must call forget when it stops waiting.
func (r *requestWatcher) watch(id string, urgent bool) (idle <-chan struct{}, forget func()) {
	wait := &requestWait{since: time.Now(), urgent: urgent, busy: map[string]bool{}, idle: make(chan struct{}, 1)}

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
			_, pause := r.pace()
			async.Sleep(ctx, pause)
		}
	}
}

// pace returns the timeout of a round and the pause after it. Both are short while an urgent wait is new.
func (r *requestWatcher) pace() (timeout, pause time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for _, wait := range r.waits {
		if wait.urgent && time.Since(wait.since) < urgentWait {
			return urgentWait, urgentLook
		}
	}
	return proxiesTimeout, drainLook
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
	timeout, _ := r.pace()
	asking, cancel := context.WithTimeout(ctx, timeout)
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
	patience := silentNodeWait
	if w.urgent {
		patience = urgentWait
	}

	for name, node := range s.Nodes.All() {
		busy, responded := w.busy[name]
		if !responded {
			busy = now.Sub(w.since) < patience
		}
		if busy && node.State != fsm.NodeStateDown {
			return false
		}
	}
	return true
}

package source

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/instance/redact"
)

// target is where requests go until the next save or failure.
type target struct {
	// number is its position among all targets of the relay.
	number int
	// addresses are those at which the program may listen. Without any, requests get failure.
	addresses []string
	failure   string
	// isAttached says that the developer starts the program.
	isAttached      bool
	hasTurns, isH2C bool
	// secrets masks the text of errors, which quote the program's output.
	secrets *redact.Masker

	// life ends when the requests that still run are cut off, and retired is closed when no new ones may begin.
	life    context.Context
	retired chan struct{}
}

// relay passes requests to the program, and holds them while there is none.
type relay struct {
	output *terminal
	// scans asks the program's loop to look for a save. It closes the channel that it gets once it has retired an old target.
	scans chan chan struct{}
	// stopped is closed when that loop has ended.
	stopped chan struct{}

	mu sync.Mutex
	// current is nil while requests are held, and running counts those at the program, except streams.
	current *target
	running int
	targets int
	changed async.Signal
	// lastLeft is when a request has last ended. activeSeconds counts the seconds in which one has begun at the newest target,
	// of which the last began at activeSince.
	lastLeft, activeSince time.Time
	activeSeconds         int
}

// open sends all further requests to a target; nil holds them.
func (r *relay) open(t *target) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.current != nil {
		close(r.current.retired)
	}
	if t != nil {
		r.targets++
		t.number = r.targets
		t.retired = make(chan struct{})
		r.activeSeconds = 0
	}

	r.current = t
	r.changed.Fire()
}

func (r *relay) state() (current *target, running int, changed <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.current, r.running, r.changed.Wait()
}

// wasBusy reports whether a request has run within the last period, unless requests are so common that this proves nothing.
func (r *relay) wasBusy(period time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.activeSeconds <= maxActiveSeconds && (r.running > 0 || time.Since(r.lastLeft) < period)
}

// drain waits until no request runs, for a limited time.
func (r *relay) drain(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	for _, running, changed := r.state(); running > 0; _, running, changed = r.state() {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// enter waits for a target that has the newest save, and counts a request there until leave is called. It returns nil if ctx ends.
func (r *relay) enter(ctx context.Context) (t *target, leave func()) {
	for {
		t, _, changed := r.state()
		if t != nil && !r.isOutdated(t) && r.count(t) {
			return t, sync.OnceFunc(r.uncount)
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return nil, nil
		}
	}
}

// isOutdated looks for a save now, and reports whether a target is retired.
func (r *relay) isOutdated(t *target) bool {
	scanned := make(chan struct{})
	select {
	case r.scans <- scanned:
		<-scanned
	case <-t.retired:
	case <-r.stopped:
	}

	current, _, _ := r.state()
	return current != t
}

// count adds a running request, unless its target is retired.
func (r *relay) count(t *target) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.current != t {
		return false
	}

	r.running++
	if time.Since(r.activeSince) >= time.Second {
		r.activeSince = time.Now()
		r.activeSeconds++
	}
	return true
}

func (r *relay) uncount() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running--
	r.lastLeft = time.Now()
	r.changed.Fire()
}

package relay

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// guardPause precedes each guard request, so that short connections cause none.
const guardPause = 500 * time.Millisecond

// guards has a relay's connections by the label of their instance. For each label, one request waits at the node.
type guards struct {
	mu      sync.Mutex
	byLabel map[string]*guarded
}

// guarded are the connections to one instance.
type guarded struct {
	pairs map[*pair]struct{}
	stop  context.CancelFunc
}

// guard resets a connection if the node reports its instance as gone, until release is called.
func (r *relay) guard(ctx context.Context, label string, p *pair) (release func()) {
	r.guards.mu.Lock()
	defer r.guards.mu.Unlock()

	g := r.guards.byLabel[label]
	if g == nil {
		ctx, stop := context.WithCancel(ctx)
		g = &guarded{pairs: map[*pair]struct{}{}, stop: stop}
		r.guards.byLabel[label] = g
		r.tasks.Go(func() {
			for async.Sleep(ctx, guardPause) {
				r.awaitLoss(ctx, label, g)
			}
		})
	}
	g.pairs[p] = struct{}{}

	return func() {
		r.guards.mu.Lock()
		defer r.guards.mu.Unlock()

		delete(g.pairs, p)
		if len(g.pairs) == 0 {
			g.stop()
			delete(r.guards.byLabel, label)
		}
	}
}

// awaitLoss makes one guard request. A node that stops, or is of 0.4.0, closes it without a response.
func (r *relay) awaitLoss(ctx context.Context, label string, g *guarded) {
	node, err := r.ask(ctx, guardRequest, r.Group, label)
	if err != nil {
		return
	}
	defer node.Close() //nolint:errcheck // nothing is lost
	defer context.AfterFunc(ctx, func() { _ = node.Close() })()

	if _, err := node.Read(make([]byte, 1)); err != nil {
		return
	}

	r.guards.mu.Lock()
	defer r.guards.mu.Unlock()

	_, _ = fmt.Fprintln(node, len(g.pairs)) // only for the node's log and metrics
	for p := range g.pairs {
		p.abort()
	}
}

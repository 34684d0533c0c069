package api

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/internal/async"
)

// contactWatch ends the waits for changes on a node that has lost the cluster, and would report none.
type contactWatch struct {
	mu     sync.Mutex
	ctx    context.Context
	cancel context.CancelFunc
}

// lost returns a context that ends when waiting readers are next sent away.
func (w *contactWatch) lost() context.Context {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.ctx == nil {
		w.ctx, w.cancel = context.WithCancel(context.Background())
	}
	return w.ctx
}

func (w *contactWatch) endWaits() {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.ctx != nil {
		w.cancel()
		w.ctx = nil
	}
}

// run ends the waits when the state becomes too old for /readyz, and at intervals while it stays so. The interval keeps
// readers that have no other node from reconnecting in a tight loop.
func (w *contactWatch) run(ctx context.Context, cluster Cluster) {
	for async.Tick(ctx, limits.ContactCheck) {
		if cluster.Stale() > limits.StaleNotReady {
			w.endWaits()
			async.Sleep(ctx, limits.StaleRepeat)
		}
	}
}

// staleFrame is the end of a stream on a node that has lost the cluster. id is the reader's place in the stream of
// events, and "" in other streams. An older reader gets a comment: it would take an event for a service without endpoints,
// or for an event that passed its filter.
func staleFrame(c *Call, id string) []byte {
	cluster := c.s.cfg.Cluster
	age := cluster.Stale().Round(time.Second)
	message := fmt.Sprintf("node %s has not heard from a leader for %s; the stream can continue on another node", c.s.cfg.Node, age)

	level, err := clientLevel(c.gin.Request.Header)
	if err != nil || level < fsm.LevelApplications {
		return fmt.Appendf(nil, ": %s: %s\n\n", client.EventStale, message)
	}

	data := MustJSON(client.Event{ID: id, Index: cluster.State().Index(), At: cluster.Now(), Type: client.EventStale, Message: message})
	if id == "" {
		return fmt.Appendf(nil, "event: %s\ndata: %s\n\n", client.EventStale, data)
	}
	return fmt.Appendf(nil, "id: %s\nevent: %s\ndata: %s\n\n", id, client.EventStale, data)
}

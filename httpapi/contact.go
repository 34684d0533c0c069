package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client"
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
	for async.Tick(ctx, contactCheck) {
		if cluster.Stale() > staleNotReady {
			w.endWaits()
			async.Sleep(ctx, staleRepeat)
		}
	}
}

// staleFrame is the last event of a stream on a node that has lost the cluster. id is the reader's place in the stream
// of events, and "" in other streams.
func (s *Server) staleFrame(id string) []byte {
	age := s.cfg.Cluster.Stale().Round(time.Second)
	event := client.Event{
		ID: id, Index: s.cfg.Cluster.State().Index(), At: s.cfg.Cluster.Now(), Type: client.EventStale, Node: s.cfg.Node,
		Message: fmt.Sprintf("node %s has not heard from a leader for %s; the stream can continue on another node", s.cfg.Node, age),
	}
	data, err := json.Marshal(event)
	if err != nil {
		return nil // the clock is beyond the year 9999; the stream ends all the same
	}

	if id == "" {
		return fmt.Appendf(nil, "event: %s\ndata: %s\n\n", event.Type, data)
	}
	return fmt.Appendf(nil, "id: %s\nevent: %s\ndata: %s\n\n", id, event.Type, data)
}

package store

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
)

const (
	// maxErasureRequests is how many IDs a store remembers. One that it has forgotten gets another pass.
	maxErasureRequests = 1024
	// eraseGrace is how long after its return a node reports no backlog. It first waits for its stale replicas.
	eraseGrace = 2 * keepStale
)

// callErase gets the ID of a forced erasure, and returns how far the store has come with it.
var callErase = rpc.Call[rpc.Text, durablekeys.NodeErasure]{Name: "shard-erase", Timeout: holdsTimeout}

// callEraseKeys is [callErase] for an erasure that names keys.
var callEraseKeys = rpc.Call[forcedErasure, durablekeys.NodeErasure]{Name: "shard-erase-keys", Timeout: holdsTimeout}

type forcedErasure struct {
	ID     string                 `json:"id"`
	Erased durablekeys.ErasedKeys `json:"erased"`
}

// ErasureObserver gets the keys of a forced erasure that the store is about to confirm.
type ErasureObserver func(durablekeys.ErasedKeys)

// Eraser returns what removes deleted values of durable keys from the nodes' files (ADR 132).
func (s *Store) Eraser() durablekeys.Eraser { return clusterEraser{s} }

// clusterEraser is the side of an erasure at the node that is asked.
type clusterEraser struct{ store *Store }

// Backlog implements [durablekeys.Eraser].
func (c clusterEraser) Backlog() durablekeys.ErasureBacklog {
	e := c.store.engine.Load()
	if e == nil || e.stale.returnedWithin(eraseGrace) {
		return durablekeys.ErasureBacklog{}
	}
	return e.eraser.requests.currentBacklog()
}

// Force implements [durablekeys.Eraser].
func (c clusterEraser) Force(ctx context.Context, id string, keys durablekeys.ErasedKeys) ([]durablekeys.NodeErasure, error) {
	nodes, err := c.askAll(ctx, forcedErasure{id, keys})
	if err != nil || slices.ContainsFunc(nodes, func(n durablekeys.NodeErasure) bool { return !n.IsConfirmed }) {
		return nodes, err
	}

	// Until the last node had confirmed, it could have copied a deleted value to one that had responded before.
	return c.askAll(ctx, forcedErasure{id, keys})
}

// askAll sends an erasure to every node that has a store, or files of one that does not open.
func (c clusterEraser) askAll(ctx context.Context, f forcedErasure) ([]durablekeys.NodeErasure, error) {
	st, err := c.store.cfg.Cluster.StrongState(ctx)
	if err != nil {
		return nil, err
	}

	var nodes []durablekeys.NodeErasure
	for name, n := range st.Nodes.All() {
		_, hasStore := st.StoreOn(name)
		_, hasFiles := n.Condition(fsm.ConditionStoreDamaged, fsm.ConditionStoreClosed, fsm.ConditionStoreSetAside)
		if hasStore || hasFiles {
			nodes = append(nodes, durablekeys.NodeErasure{Node: name, IsDown: n.State == fsm.NodeStateDown})
		}
	}

	var wg sync.WaitGroup
	slots := make(chan struct{}, rpc.MaxPulls)
	for n := range nodes {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			nodes[n] = c.ask(ctx, f, nodes[n])
		})
	}
	wg.Wait()
	return nodes, nil
}

// ask completes what is known of a node with its response.
func (c clusterEraser) ask(ctx context.Context, f forcedErasure, known durablekeys.NodeErasure) durablekeys.NodeErasure {
	if known.IsDown {
		known.Obstacle = "it is down"
		return known
	}

	response, err := c.send(ctx, f, known.Node)
	response.Node = known.Node
	switch {
	case isClosed(err):
		response.Obstacle = "its store is not open"
	case errors.Is(err, ErrNotSent), errors.Is(err, ErrNoAnswer):
		response.Obstacle = "it does not respond"
	case err != nil:
		response.Obstacle = err.Error()
	}
	return response
}

func (c clusterEraser) send(ctx context.Context, f forcedErasure, node string) (durablekeys.NodeErasure, error) {
	if len(f.Erased.Keys) == 0 {
		return callErase.Ask(ctx, c.store.cfg.Cluster.Call, node, rpc.Text(f.ID))
	}
	return callEraseKeys.Ask(ctx, c.store.cfg.Cluster.Call, node, f)
}

// serveErase responds to [callErase].
func (s *Store) serveErase(ctx context.Context, id rpc.Text) (durablekeys.NodeErasure, error) {
	return s.serveEraseKeys(ctx, forcedErasure{ID: string(id)})
}

// serveEraseKeys responds to [callEraseKeys].
func (s *Store) serveEraseKeys(_ context.Context, f forcedErasure) (durablekeys.NodeErasure, error) {
	e := s.engine.Load()
	if e == nil {
		return durablekeys.NodeErasure{}, errClosed()
	}

	response := e.eraser.requests.ask(f.ID, e.eraser.copies.Load())
	if response.IsConfirmed && s.cfg.OnErasure != nil {
		s.cfg.OnErasure(f.Erased)
	}
	if s.cfg.SetAsidePaths != nil {
		response.SetAside = s.cfg.SetAsidePaths()
	}
	return response, nil
}

// erasureRequests numbers the IDs of forced erasures as they arrive, and knows which of them a pass has served.
type erasureRequests struct {
	mu      sync.Mutex
	numbers map[string]uint64
	newest  uint64
	served  erasePass // the last complete one
	percent int
	backlog durablekeys.ErasureBacklog
}

// ask registers an ID unless it is known, and returns how far it has come. copies is [eraser.copies].
func (r *erasureRequests) ask(id string, copies uint64) durablekeys.NodeErasure {
	r.mu.Lock()
	defer r.mu.Unlock()

	number, isKnown := r.numbers[id]
	isServed := isKnown && number <= r.served.request
	if isServed && copies == r.served.copies {
		return durablekeys.NodeErasure{IsConfirmed: true, Percent: 100, Lost: r.served.lost}
	}

	if !isKnown || isServed {
		r.newest++
		r.numbers[id] = r.newest
		maps.DeleteFunc(r.numbers, func(_ string, n uint64) bool { return n+maxErasureRequests <= r.newest })
	}
	return durablekeys.NodeErasure{Percent: r.percent, Obstacle: r.backlog.Obstacle}
}

// isWaiting reports whether an ID has arrived since the last complete pass began.
func (r *erasureRequests) isWaiting() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.newest > r.served.request
}

func (r *erasureRequests) newestNumber() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.newest
}

func (r *erasureRequests) servedNumber() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.served.request
}

func (r *erasureRequests) serve(p *erasePass) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.served = *p
}

// setPercent reports progress, which ends an obstacle.
func (r *erasureRequests) setPercent(percent int) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if percent > r.percent {
		r.backlog.Obstacle = ""
	}
	r.percent = percent
}

func (r *erasureRequests) setBacklog(since time.Time, obstacle error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.backlog = durablekeys.ErasureBacklog{Since: since}
	if obstacle != nil {
		r.backlog.Obstacle = obstacle.Error()
	}
}

func (r *erasureRequests) currentBacklog() durablekeys.ErasureBacklog {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.backlog
}

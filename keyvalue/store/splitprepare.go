package store

import (
	"cmp"
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
)

const (
	// splitNotice is how long a leader expects a split after it last heard of it. It spans the time between two attempts.
	splitNotice = 4 * holdTimeout
)

// prepareSplit announces a split to the nodes that lead shards of the keyspace. It returns an error if the split has to wait, so
// that no leader holds writes in vain. Safety does not depend on it: [Store.serveHold] checks each shard again.
func (s *Store) prepareSplit(ctx context.Context, leaders map[string]bool, k *fsm.Keyspace) (err error) {
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()

	results := make(chan error, len(leaders))
	for node := range leaders {
		go func() { results <- s.prepareSplitAt(ctx, node, k) }()
	}
	for range leaders {
		err = cmp.Or(err, <-results)
	}
	return err
}

func (s *Store) prepareSplitAt(ctx context.Context, node string, k *fsm.Keyspace) error {
	awaited, err := callPrepareSplit.Ask(ctx, s.cfg.Cluster.Call, node, k.ID)
	if ctx.Err() != nil || !serving(ctx, s.cfg.Cluster, node) {
		return fsm.Errorf(fsm.Unavailable, "node", node, "leads shards of keyspace %s and is not responding", k.Name)
	}
	if err != nil || awaited == "" { // after an error, the hold finds out whether the shards may be split
		return nil
	}
	return fsm.Errorf(fsm.Unavailable, "keyspace", k.Name, "cannot be split until the replicas on %s have caught up", awaited).
		WithHint("check the nodes with `paceline node list`, and then repeat the request")
}

// servePrepareSplit responds with the name of a node for which a split of the shards that are led here would wait, if there is one.
func (s *Store) servePrepareSplit(_ context.Context, keyspace uint64) (rpc.Text, error) {
	e := s.engine.Load()
	if e == nil {
		return "", errClosed()
	}

	st, now := e.seen.Load(), time.Now()
	awaited := ""
	e.each(func(s *shard) {
		if s.id.Keyspace != keyspace || s.Row().Leader != e.number {
			return
		}
		s.announceSplit(now)
		if node := e.awaitedBySplit(st, s); node != "" {
			awaited = node
			e.tender.activate(s)
		}
	})
	return rpc.Text(awaited), nil
}

// awaitedBySplit returns a node whose replica is in sync, but would not catch up just because writes are held, or "".
func (e *engine) awaitedBySplit(st *fsm.State, s *shard) string {
	for _, number := range s.Row().InSync {
		if number != e.number && !s.Streams(number) {
			return cmp.Or(st.NodeWith(number), "a removed node")
		}
	}
	if s.Waits() {
		return s.progress.Stuck
	}
	return ""
}

// announceSplit notes a split that is to come. A shard that still waits for its check ignores it: the request may be
// over when the wait ends, and must then not cost a better replica its chance to lead.
func (s *shard) announceSplit(now time.Time) {
	if s.Leads() {
		s.splitAnnounced = now
	}
}

// expectsSplit reports whether a split was announced a moment ago.
func (s *shard) expectsSplit(now time.Time) bool { return now.Sub(s.splitAnnounced) < splitNotice }

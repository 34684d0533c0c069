package listeners

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// A leader does for watched pollers what their full polls would: it counts their listeners as claimed, reads their feeds, and
// confirms that it leads. If it finds anything, the poller resumes, and its own poll decides.

// serveWatch returns once one of its pollers must resume, or after fullEvery. It fails if one of their shards moves, which an
// entry with a frozen state cannot see.
func (h *Hub) serveWatch(ctx context.Context, w *watch) (news, error) {
	signal := make(chan struct{}, 1)
	placements := h.subs.addWatch(w, signal)
	defer h.subs.removeWatch(w, signal)

	ctx, cancel := untilMoved(ctx, h.cfg.Cluster, placements)
	defer cancel()
	timer := time.NewTimer(fullEvery)
	defer timer.Stop()

	for {
		if due := h.subs.mustResume(w); len(due) > 0 {
			return news{Resume: due}, nil
		}

		select {
		case <-signal:
		case <-timer.C:
			return news{}, nil
		case <-ctx.Done():
			return news{}, ctx.Err()
		}
	}
}

// addWatch has the subscriptions of a watch notify a channel, and returns their placements.
func (all *subscriptions) addWatch(w *watch, signal chan struct{}) map[keyID]placement {
	all.mu.Lock()
	defer all.mu.Unlock()

	placements := map[keyID]placement{}
	for poller, number := range w.Pollers {
		s := all.byPoller[poller]
		if s == nil || s.number != number {
			continue
		}

		s.watches = append(s.watches, signal)
		s.polledAt = time.Now()
		s.isIdle, s.wasWatched = true, true
		placements[keyID{s.group, s.anyKey}] = s.placement
	}
	return placements
}

func (all *subscriptions) removeWatch(w *watch, signal chan struct{}) {
	all.mu.Lock()
	defer all.mu.Unlock()

	for poller := range w.Pollers {
		if s := all.byPoller[poller]; s != nil {
			s.watches = slices.DeleteFunc(s.watches, func(other chan struct{}) bool { return other == signal })
		}
	}
}

// mustResume returns the pollers of a watch that may have news, or whose last poll this leader does not have.
func (all *subscriptions) mustResume(w *watch) map[string]bool {
	all.mu.Lock()
	defer all.mu.Unlock()

	due := map[string]bool{}
	for poller, number := range w.Pollers {
		if s := all.byPoller[poller]; s == nil || s.number != number || len(s.woken) > 0 {
			due[poller] = true
		}
	}
	return due
}

// takeWatchedListeners returns the listeners of the pollers that a watch has named since the last call.
func (all *subscriptions) takeWatchedListeners() (ids []string) {
	all.mu.Lock()
	defer all.mu.Unlock()

	for _, s := range all.byPoller {
		if s.wasWatched {
			ids = append(ids, s.listeners...)
		}
		s.wasWatched = false
	}
	return ids
}

// watchedKey is a key of an idle poller.
type watchedKey struct {
	keyID
	subscription *subscription
	placement    placement
	cursors      []durablekeys.Cursor
}

// watchedKeys returns the keys of all idle pollers.
func (all *subscriptions) watchedKeys() (list []watchedKey) {
	all.mu.Lock()
	defer all.mu.Unlock()

	for _, s := range all.byPoller {
		if !s.isIdle {
			continue
		}
		for key, k := range s.keys {
			list = append(list, watchedKey{keyID{s.group, key}, s, s.placement, k.cursors})
		}
	}
	return list
}

// runChecks calls [Hub.checkWatched] until ctx ends.
func (h *Hub) runChecks(ctx context.Context) {
	for async.Sleep(ctx, fullEvery) {
		h.checkWatched(ctx)
	}
}

// checkWatched wakes the watched keys that have changed without a turn, as by a deletion or a deploy. It wakes all of them
// unless the newest state confirms that this node leads.
func (h *Hub) checkWatched(ctx context.Context) {
	keys := h.subs.watchedKeys()
	if len(keys) == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, fullEvery)
	defer cancel()
	st, err := h.cfg.Cluster.StrongState(ctx)
	for _, k := range keys {
		if err != nil || !h.isUnchanged(ctx, st, k) {
			h.subs.wakeOwn(k.subscription, k.key)
		}
	}
}

// isUnchanged reports whether a full poll would find nothing for a key.
func (h *Hub) isUnchanged(ctx context.Context, st *fsm.State, k watchedKey) bool {
	if placementOf(st, k.keyID) != k.placement || !turns.Handles(st, k.group, k.key, fsm.HandlesListeners) {
		return false
	}

	hasNews := false
	read := func(shard entries.Shard, _ time.Time) (entries.Result, error) {
		hasNews = slices.ContainsFunc(k.cursors, func(from durablekeys.Cursor) bool {
			_, size, hasGap := entries.ReadFeed(shard, k.key, from, 1)
			return size > 0 || hasGap
		})
		return entries.Result{}, nil
	}
	_, err := h.cfg.Store.Apply(ctx, &turns.Step{Group: k.group, Key: k.key, Keyspace: k.placement.keyspace, OnlyReads: true, Run: read})
	return err == nil && !hasNews
}

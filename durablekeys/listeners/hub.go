package listeners

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
)

const (
	// A response has about maxNews bytes, of which one cursor gets about maxUpdate.
	maxNews   = 1 << 20
	maxUpdate = 256 << 10
)

// Cluster is what listeners need of the cluster.
type Cluster interface {
	turns.Cluster
	turns.Watcher
}

// Config is what a hub needs.
type Config struct {
	// Node is the name of the hub's.
	Node    string
	Cluster Cluster
	Store   turns.Store
	Caller  turns.Caller
}

// Hub serves the listeners of the keys whose stored shards its node leads. It implements [turns.Audience].
type Hub struct {
	cfg    Config
	subs   subscriptions
	claims claims
}

// NewHub returns a hub. Its [Hub.Run] must follow.
func NewHub(cfg Config) *Hub { return &Hub{cfg: cfg} }

// Wake implements [turns.Audience].
func (h *Hub) Wake(group, key string) { h.subs.wake(keyID{group, key}) }

// Serve implements [turns.Audience].
func (h *Hub) Serve(ctx context.Context, raw []byte) (_ []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	var c call
	var n news
	switch err = json.Unmarshal(raw[1:], &c); {
	case err != nil:
	case c.Poll != nil:
		n, err = h.servePoll(ctx, c.Poll)
	case c.Watch != nil:
		n, err = h.serveWatch(ctx, c.Watch)
	case c.Nudge != "":
		h.subs.nudge(c.Nudge)
	case c.End != nil:
		err = h.end(ctx, keyID{c.End.Group, string(c.End.Key)}, []string{c.End.Listener}, c.End.Reason, false)
	case c.Progress != nil:
		err = h.serveProgress(ctx, c.Progress)
	default:
		err = errors.New("cannot decode the call for a listener")
	}

	if err != nil {
		return nil, err
	}
	return json.Marshal(n)
}

// servePoll returns once it has news, is nudged, or has waited. After an error, the entry sends a full poll.
func (h *Hub) servePoll(ctx context.Context, p *poll) (news, error) {
	if n, err := h.checkData(ctx, p); err != nil || n.IsGone || n.Shards != 0 {
		return n, err
	}
	h.claims.add(p.Listeners)
	s := h.subs.renew(p, h.cfg.Node)
	if s == nil {
		return news{}, errors.New("the leader does not know the poller's last poll")
	}

	timer := time.NewTimer(pollWait)
	defer timer.Stop()
	for {
		keys, mustReturn := h.subs.takeWoken(s, p)
		updates, err := h.look(ctx, p, s, keys)
		switch {
		case err != nil, len(updates) > 0:
			return news{Updates: updates}, err
		case p.IsFull:
			return news{Leader: h.cfg.Node}, nil
		case mustReturn:
			return news{}, nil
		}

		select {
		case <-s.signal:
		case <-timer.C:
			return news{}, nil
		case <-ctx.Done():
			return news{}, ctx.Err()
		}
	}
}

// checkData compares a poll with the group's data. Only the newest state can say that they differ.
func (h *Hub) checkData(ctx context.Context, p *poll) (news, error) {
	if n := compareData(h.cfg.Cluster.State(), p); !n.IsGone && n.Shards == 0 {
		return n, nil
	}

	st, err := h.cfg.Cluster.StrongState(ctx)
	if err != nil {
		return news{}, err
	}
	return compareData(st, p), nil
}

func compareData(st *fsm.State, p *poll) news {
	switch _, data, isDurable := st.DurableKeyspaces(p.Group); {
	case !isDurable || data.ID != p.Keyspace:
		return news{IsGone: true}
	case data.Shards != p.Shards:
		return news{Shards: data.Shards}
	}
	return news{}
}

// look reads the feeds of some keys under one lead, and returns once what it has found is committed. A full poll also waits
// without news, because its success says that this node leads.
func (h *Hub) look(ctx context.Context, p *poll, s *subscription, keys []string) (updates []update, err error) {
	var last turns.Pending
	var lead turns.Lead
	left := maxNews

	for _, key := range keys {
		if left <= 0 {
			h.subs.wakeOwn(s, key)
			continue
		}

		hasListeners := turns.Handles(h.cfg.Cluster.State(), p.Group, key, fsm.HandlesListeners)
		read := func(shard entries.Shard, _ time.Time) (entries.Result, error) {
			cursors, shown := h.subs.takeKey(s, key) // under the shard's lock, no publication can pass the progress
			for _, from := range cursors {
				if left <= 0 { // the cursor that has used it up changes, so the next poll reads the key again
					break
				}

				u, size := readUpdate(shard, key, from, shown, min(left, maxUpdate))
				if !hasListeners && len(u.Publications) == 0 {
					u.Close = durablekeys.NoListeners
				}
				if size > 0 || u.Close != "" {
					updates = append(updates, u)
					left -= size + weightOf(key)
				}
			}
			return entries.Result{}, nil
		}

		last, err = h.cfg.Store.Apply(ctx, &turns.Step{Group: p.Group, Key: key, Keyspace: p.Keyspace, Lead: lead, OnlyReads: true, Run: read})
		if err != nil {
			return nil, err
		}
		lead = last.Lead()
	}

	if last == nil || (len(updates) == 0 && !p.IsFull) {
		return nil, nil
	}
	return updates, last.Wait(ctx)
}

// readUpdate returns what follows a cursor, and its size.
func readUpdate(shard entries.Shard, key string, from durablekeys.Cursor, shown []progress, maxBytes int) (u update, size int) {
	u = update{Key: []byte(key), From: from}
	var hasGap bool
	if u.Publications, size, hasGap = entries.ReadFeed(shard, key, from, maxBytes); hasGap {
		u.Close = durablekeys.Gap
	}

	for _, p := range shown {
		if p.At.Number >= from.Number && p.At.Number <= from.Number+uint64(len(u.Publications)) {
			u.Progress = append(u.Progress, p)
			size += sizeOf(p.Frames)
		}
	}
	return u, size
}

// end ends some listeners of a key, and waits for the commit. It needs no keyspace: a restored listener must end too.
func (h *Hub) end(ctx context.Context, k keyID, ids []string, why durablekeys.Reason, publishes bool) error {
	run := func(shard entries.Shard, now time.Time) (entries.Result, error) {
		return entries.EndListeners(shard, k.key, ids, why, publishes, now)
	}
	pending, err := h.cfg.Store.Apply(ctx, &turns.Step{Group: k.group, Key: k.key, Run: run})
	if err != nil {
		return err
	}

	if publishes {
		h.subs.wake(k)
	}
	return pending.Wait(ctx)
}

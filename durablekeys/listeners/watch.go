package listeners

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
)

// This file has the entry's side of a watch, and watchserve.go the leader's.
//
//	polling ── a poll without news, and then a full one without news ──► idle
//	idle ───── the watch names it or fails, or its listeners change ───► polling
//
// An idle poller has no goroutine and sends nothing. One call, the watch, waits for all idle pollers of a leader. It carries no
// publication and changes no cursor, so a watch that is lost, late or repeated can only cause a poll.

// placement is what a state has about a poller's shard. It is zero if the group has no durable keys.
type placement struct {
	keyspace uint64
	shards   int
	leader   string
}

func placementOf(st *fsm.State, k keyID) placement {
	data, exists := st.DurableData(k.group)
	if !exists {
		return placement{}
	}
	return placement{data.ID, data.Shards, entries.LeaderOf(st, k.group, k.key)}
}

// untilMoved returns a context that ends once this node's state differs from one of some placements.
func untilMoved(ctx context.Context, cluster Cluster, placements map[keyID]placement) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()

		st := cluster.State()
		for !hasMoved(st, placements) && turns.AwaitChange(ctx, cluster, st) {
			st = cluster.State()
		}
	}()
	return ctx, cancel
}

func hasMoved(st *fsm.State, placements map[keyID]placement) bool {
	for k, before := range placements {
		if placementOf(st, k) != before {
			return true
		}
	}
	return false
}

// idleness is one period in which a poller is idle. The client's lock guards it.
type idleness struct {
	poller *poller
	// leader has responded to the poller's last poll. seen is from the entry's own state before that poll, which may be frozen.
	leader string
	seen   placement
	// watch is the newest call that names the poller.
	watch *watch
}

func (i *idleness) hasEnded() bool { return i.poller.idle != i }

// becomeIdle replaces a poller's polls with a watch. The caller has the lock.
//
// The poller gets a watch of its own, because its leader's present one cannot grow. The first of them to return merges them.
func (p *poller) becomeIdle(leader string, seen placement) {
	c := p.client
	p.idle = &idleness{poller: p, leader: leader, seen: seen}
	if c.idle[leader] == nil {
		c.idle[leader] = map[*idleness]bool{}
	}
	c.idle[leader][p.idle] = true
	c.startWatch([]*idleness{p.idle})
}

// resume makes a poller poll again if it is idle. The caller has the lock.
func (p *poller) resume() {
	if p.idle == nil {
		return
	}

	c, leader := p.client, p.idle.leader
	delete(c.idle[leader], p.idle)
	if len(c.idle[leader]) == 0 {
		delete(c.idle, leader)
	}
	p.idle = nil
	go p.run()
}

// startWatch sends a watch for idle pollers of one leader. The caller has the lock.
func (c *Client) startWatch(members []*idleness) {
	w := &watch{Pollers: map[string]uint64{}}
	placements := map[keyID]placement{}
	var via keyID
	for _, i := range members {
		p := i.poller
		via = keyID{p.id.group, p.anyKey}
		placements[via] = i.seen
		w.Pollers[p.name] = p.polls
		i.watch = w
	}

	go func() {
		ctx, cancel := untilMoved(context.Background(), c.cluster, placements)
		defer cancel()

		began := time.Now()
		n, err := call{Watch: w}.send(ctx, c.turns, via.group, via.key)
		c.settleWatch(w, members, began, n, err)
	}()
}

// settleWatch acts on the outcome of a watch, and sends the next unless a newer one names its remaining pollers.
func (c *Client) settleWatch(w *watch, members []*idleness, began time.Time, n news, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	needsNext := false
	for _, i := range members {
		p, isNewest := i.poller, i.watch == w
		switch {
		case i.hasEnded():
		case n.Resume[p.name], err != nil && isNewest:
			p.resume()
		case err == nil:
			if began.After(p.provenAt) {
				p.provenAt = began
			}
			needsNext = needsNext || isNewest
		}
	}

	if needsNext {
		c.startWatch(slices.Collect(maps.Keys(c.idle[members[0].leader])))
	}
}

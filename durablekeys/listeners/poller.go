package listeners

import (
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/sharding"
)

// repeats has the pauses after failed polls.
var repeats = async.Backoff{First: 2 * time.Millisecond, Max: 100 * time.Millisecond}

// shardID names a stored shard of a group's data, while that has a number of shards.
type shardID struct {
	group         string
	keyspace      uint64
	shards, shard int
}

func shardOf(group string, keyspace uint64, shards int, key string) shardID {
	return shardID{group, keyspace, shards, fsm.ShardOfSlot(int(sharding.Slot(entries.HeadName(key))), shards)}
}

// poller fetches the publications for the cohorts of one stored shard. It ends with the last. The client's lock guards it.
type poller struct {
	client *Client
	id     shardID
	name   string
	// anyKey is one of the shard, by which calls find its leader.
	anyKey string

	cohorts map[string]map[durablekeys.Cursor]*cohort
	// changed has the keys whose cursors or listeners differ from those of the last poll.
	changed map[string]bool
	polls   uint64
	// needsFull says that the leader may lack what the last poll had. provenAt is when the last successful full poll or watch began.
	needsFull bool
	provenAt  time.Time
	// isWaiting says that a poll may be waiting at the leader, and has not been nudged.
	isWaiting bool
	// isQuiet says that the last poll has succeeded without news. idle is nil unless a watch replaces its polls.
	isQuiet bool
	idle    *idleness
}

// pollerFor returns the poller of a shard, which it starts if necessary. The caller has the lock, and adds a cohort.
func (c *Client) pollerFor(id shardID, provenAt time.Time) *poller {
	if c.pollers[id] == nil {
		c.pollers[id] = &poller{
			client: c, id: id, name: rand.Text(), needsFull: true, provenAt: provenAt,
			cohorts: map[string]map[durablekeys.Cursor]*cohort{}, changed: map[string]bool{},
		}
		go c.pollers[id].run()
	}
	return c.pollers[id]
}

func (p *poller) add(c *cohort) {
	if p.cohorts[c.key] == nil {
		p.cohorts[c.key] = map[durablekeys.Cursor]*cohort{}
	}
	if other := p.cohorts[c.key][c.cursor]; other != nil {
		c = merge(c, other)
	}
	p.cohorts[c.key][c.cursor], c.poller = c, p
	p.anyKey = c.key
	p.noteChange(c.key)

	if p.isWaiting {
		p.isWaiting = false
		go p.nudge(c.key)
	}
}

func (p *poller) remove(c *cohort) {
	if delete(p.cohorts[c.key], c.cursor); len(p.cohorts[c.key]) == 0 {
		delete(p.cohorts, c.key)
	}
	c.poller = nil
	p.noteChange(c.key)
}

// noteChange has the next poll name a key.
func (p *poller) noteChange(key string) {
	p.changed[key] = true
	p.resume()
}

func (p *poller) all() (list []*cohort) {
	for _, ofKey := range p.cohorts {
		list = slices.AppendSeq(list, maps.Values(ofKey))
	}
	return list
}

func (p *poller) nudge(key string) {
	_, _ = call{Nudge: p.name}.send(context.Background(), p.client.turns, p.id.group, key) // the poll soon returns anyway
}

// run polls until the poller is idle or has no cohort left, which an outage also causes.
func (p *poller) run() {
	ctx, pause := context.Background(), time.Duration(0)
	for q, key := p.next(); q != nil; q, key = p.next() {
		began, seen := time.Now(), placementOf(p.client.cluster.State(), keyID{p.id.group, key})
		n, err := call{Poll: q}.send(ctx, p.client.turns, p.id.group, key)
		if isIdle := p.settle(q, began, seen, n, err); isIdle {
			return
		}

		if err == nil {
			pause = 0
			continue
		}
		pause = repeats.Next(pause)
		async.Sleep(ctx, pause)
	}
}

// next returns the next poll and a key of its shard, or ends the poller and returns nil.
func (p *poller) next() (*poll, string) {
	p.client.mu.Lock()
	defer p.client.mu.Unlock()

	if len(p.cohorts) == 0 {
		delete(p.client.pollers, p.id)
		return nil, ""
	}

	p.polls++
	q := &poll{Group: p.id.group, Keyspace: p.id.keyspace, Shards: p.id.shards, Poller: p.name, Number: p.polls}
	q.IsFull = p.needsFull || time.Since(p.provenAt) >= fullEvery
	keys := maps.Keys(p.changed)
	if q.IsFull {
		keys = maps.Keys(p.cohorts)
		for _, c := range p.all() {
			q.Listeners = slices.AppendSeq(q.Listeners, maps.Keys(c.members))
		}
	}
	for key := range keys {
		q.Keys = append(q.Keys, keyCursors{[]byte(key), slices.Collect(maps.Keys(p.cohorts[key]))})
	}

	p.changed, p.isWaiting = map[string]bool{}, !q.IsFull
	return q, p.anyKey
}

// settle acts on the outcome of a poll, and reports whether the poller has become idle. seen is from before the poll.
func (p *poller) settle(q *poll, began time.Time, seen placement, n news, err error) (isIdle bool) {
	p.client.mu.Lock()
	defer p.client.mu.Unlock()

	p.isWaiting, p.needsFull = false, err != nil || n.IsGone || n.Shards != 0
	if q.IsFull && !p.needsFull {
		p.provenAt = began
	}
	wasQuiet := p.isQuiet
	p.isQuiet = !p.needsFull && len(n.Updates) == 0
	isIdle = wasQuiet && p.isQuiet && n.Leader != "" && len(p.changed) == 0

	switch {
	case p.needsFull && time.Since(p.provenAt) >= maxOutage:
		p.closeAll(durablekeys.Lost)
	case n.IsGone:
		p.closeAll(durablekeys.Gap)
	case n.Shards != 0:
		for _, c := range p.all() {
			p.remove(c)
			p.client.pollerFor(shardOf(p.id.group, p.id.keyspace, n.Shards, c.key), p.provenAt).add(c)
		}
	case isIdle:
		p.becomeIdle(n.Leader, seen)
	case err == nil:
		p.apply(n.Updates)
	}
	return isIdle
}

// apply advances the cohorts. They merge only afterwards, so that none gets two updates.
func (p *poller) apply(updates []update) {
	var advanced []*cohort
	for n := range updates {
		if c := p.cohorts[string(updates[n].Key)][updates[n].From]; c != nil {
			p.remove(c)
			c.apply(&updates[n])
			advanced = append(advanced, c)
		}
	}

	for _, c := range advanced {
		if len(c.members) > 0 {
			p.add(c)
		}
	}
}

func (p *poller) closeAll(why durablekeys.Reason) {
	for _, c := range p.all() {
		c.close(why)
	}
}

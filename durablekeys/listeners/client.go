package listeners

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// Client has the listeners whose connections one process holds. It implements [durablekeys.ListenerOpener].
type Client struct {
	cluster Cluster
	turns   *turns.Client

	// mu guards the pollers with their cohorts, and is held while connections are called.
	mu      sync.Mutex
	pollers map[shardID]*poller
	// idle has the idle pollers, by their leader.
	idle   map[string]map[*idleness]bool
	counts map[Count]uint64
	// weights has those of the listeners, by the shard in which they were opened. It leaves the keyspace out.
	weights map[shardID]int
}

// Count names a number of listeners: those that are open, or with a reason, those that have been closed.
type Count struct {
	Group  string
	Reason durablekeys.Reason
}

// NewClient returns a client.
func NewClient(cluster Cluster, taker *turns.Client) *Client {
	return &Client{
		cluster: cluster, turns: taker,
		pollers: map[shardID]*poller{}, idle: map[string]map[*idleness]bool{}, counts: map[Count]uint64{}, weights: map[shardID]int{},
	}
}

// Counts returns the numbers of this process's listeners. Those of a group that handles listeners begin at 0, or no rate would
// show their first rise.
func (c *Client) Counts() map[Count]uint64 {
	st := c.cluster.State()
	counts := map[Count]uint64{}
	for group, handles := range turns.GroupsWithTurns(st) {
		if !slices.Contains(handles, fsm.HandlesListeners) {
			continue
		}
		for _, why := range durablekeys.Reasons {
			counts[Count{group, why}] = 0
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.counts, func(n Count, count uint64) bool { return !st.Groups.Has(n.Group) && (n.Reason != "" || count == 0) })
	maps.Copy(counts, c.counts)
	return counts
}

// Open implements [durablekeys.ListenerOpener]. If an opening with an unknown outcome has committed, a leader's walk ends it.
func (c *Client) Open(ctx context.Context, group, key string, head []byte, client durablekeys.Client) ([]byte, durablekeys.Listener, error) {
	shards := 1 // the leader corrects that
	if data, exists := c.cluster.State().DurableData(group); exists {
		shards = data.Shards
	}
	shard := shardOf(group, 0, shards, key)
	if c.weigh(shard, weightOf(key)) > maxPoll {
		c.weigh(shard, -weightOf(key))
		return nil, nil, fsm.Errorf(fsm.Exhausted, "", "", "this node has too many listeners in the key's shard")
	}

	response, opening, err := c.turns.Open(ctx, group, key, head, client)
	if opening == nil {
		c.weigh(shard, -weightOf(key))
		return response, nil, err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts[Count{Group: group}]++
	return response, &listener{Opening: opening, client: c, shard: shard}, nil
}

// weigh changes the weight of a shard's listeners, and returns it.
func (c *Client) weigh(shard shardID, by int) int {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.weights[shard] += by; c.weights[shard] == 0 {
		delete(c.weights, shard)
	}
	return c.weights[shard]
}

// listener implements [durablekeys.Listener].
type listener struct {
	*turns.Opening
	client *Client
	shard  shardID // see Client.weights
	frames uint64

	// cohort is nil unless it gets publications. The client's lock guards both.
	cohort *cohort
	to     durablekeys.Connection
}

// Start implements [durablekeys.Listener].
func (l *listener) Start(to durablekeys.Connection) {
	c := l.client
	c.mu.Lock()
	defer c.mu.Unlock()

	l.to = to
	l.cohort = &cohort{key: l.Key, cursor: l.Cursor, members: map[string]*listener{l.ID: l}}
	c.pollerFor(shardOf(l.Group, l.Keyspace, l.shard.shards, l.Key), time.Now()).add(l.cohort)
}

// Take implements [durablekeys.Listener]. It outlasts a full queue and a missing owner, which a deploy can cause.
func (l *listener) Take(ctx context.Context, f durablekeys.Frame, client durablekeys.Client) error {
	l.frames++
	began := time.Now()
	for pause := slowRepeats.First; ; pause = slowRepeats.Next(pause) {
		err := l.client.turns.TakeFrame(ctx, l.Opening, l.frames, f, client)
		kind := fsm.KindOf(err)
		if kind == durablekeys.Moved { // a poll closes it, after what was published before
			return nil
		}

		mayPass := kind == fsm.Exhausted || kind == fsm.Unavailable
		if !mayPass || time.Since(began) >= maxOutage || client.HasLeft() || !async.Sleep(ctx, async.Jitter(pause)) {
			return err
		}
	}
}

// End implements [durablekeys.Listener]. If its call keeps failing, a leader's walk ends the listener.
func (l *listener) End(ctx context.Context, why durablekeys.Reason) {
	c := l.client
	c.mu.Lock()
	l.leave()
	c.counts[Count{Group: l.Group}]--
	c.counts[Count{l.Group, why}]++
	c.mu.Unlock()
	c.weigh(l.shard, -weightOf(l.Key))

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	end := call{End: &ending{Group: l.Group, Key: []byte(l.Key), Listener: l.ID, Reason: why}}
	for pause := slowRepeats.First; ; pause = slowRepeats.Next(pause) {
		if _, err := end.send(ctx, c.turns, l.Group, l.Key); err == nil || !async.Sleep(ctx, async.Jitter(pause)) {
			return
		}
	}
}

// slowRepeats is slower than repeats, because thousands of listeners can call together.
var slowRepeats = async.Backoff{First: 50 * time.Millisecond, Max: 2 * time.Second}

// leave stops the listener's publications. The caller has the client's lock.
func (l *listener) leave() {
	c := l.cohort
	if c == nil {
		return
	}

	l.cohort = nil
	delete(c.members, l.ID)
	switch {
	case c.poller == nil:
	case len(c.members) == 0:
		c.poller.remove(c)
	default: // or a watch would keep claiming the listener
		c.poller.noteChange(c.key)
	}
}

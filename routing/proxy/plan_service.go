package proxy

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/internal/measure"
	"github.com/pacelinehq/paceline/routing/internal/problem"
	"github.com/pacelinehq/paceline/routing/internal/retry"
	"github.com/pacelinehq/paceline/routing/internal/routekey"
	"github.com/pacelinehq/paceline/routing/internal/throttle"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

// service is the part of a service's state that survives a new plan.
type service struct {
	group       string
	arrivals    measure.Arrivals // the load: requests that are admitted, or refused for overload
	limited     measure.Arrivals // requests that a limit refuses at any size of the group
	outcomes    []outcomeMark    // oldest first; [Proxy.sampling] guards them
	stats       counters
	events      eventCounters
	budget      retry.Budget
	rate        throttle.Bucket
	newSessions throttle.Bucket // see ownRate
	spreadUntil atomic.Int64    // see spreadAfterRetry
	clients     throttle.Clients
	// queue is for retry.WaitForInstance, paused for retry.WaitForCapacity. They are apart because a refused attempt
	// releases its instance, which is a turn in queue; it must not end the pause of the next refused request.
	queue, paused throttle.Queue
	// held counts the requests in retry.WaitForOwner, and atFullOwners those of them whose owner is at its limit.
	held, atFullOwners atomic.Int64
	handledAlarms      atomic.Uint64 // which stats does not count
	taskHungAt         atomic.Int64  // see noteTask
	tenures            tenureWatch
	conns              atomic.Int64
	turns              atomic.Uint64 // draws from [fsm.SequencePoint]
	// waking is set while a command that wakes the group is under way, and
	// wakeAfter is when the next may be sent; the janitor's own.
	waking    atomic.Bool
	wakeAfter time.Duration
	// ejecting is held while it is decided whether one more instance may be
	// ejected.
	ejecting sync.Mutex
	// ejected counts the changes of its instances' ejections.
	ejected atomic.Uint64
	// shardRequests is nil until the service routes by shard. Only the planner uses the field; requests use [shardMap].
	shardRequests *shardload.Counter

	loads loadSignals
}

// waiting counts the requests and TCP connections that wait for capacity. Those that wait for a shard to move do not count:
// the group would grow, and more shards would move.
func (s *service) waiting() int64 {
	return s.queue.Len() + s.paused.Len() + s.atFullOwners.Load()
}

// eventCounters count ejections, waits and refusals.
type eventCounters struct {
	ejections      atomic.Uint64
	ejectionCapped atomic.Uint64
	queued         atomic.Uint64
	queueFull      atomic.Uint64
	queueTimeouts  atomic.Uint64
	wakes          atomic.Uint64 // commands to start the group from 0
	upgrades       atomic.Uint64
	clientGone     atomic.Uint64
	badCookies     atomic.Uint64
	shardRefusals  atomic.Uint64
	assetsFound    atomic.Uint64 // on another version
	ownResponses   atomic.Uint64 // refusals and redirects with a status below 500, unless throttled counts them
	throttled      atomic.Uint64 // admitted requests that have got 429, from the proxy or an instance
	denied         [numDenials]atomic.Uint64
	failed         [problem.NumCauses]atomic.Uint64 // see failuresByCause
}

// target is a service as one plan has it. It is immutable.
type target struct {
	*service
	spec  fsm.Service // with its defaults
	split fsm.TrafficSplit
	tally *tally // nil unless the split is judged
	// declared is the service in the group's row. It stays the same pointer while only other parts of the row change.
	declared *fsm.Service
	// compared is nil unless the group has a [fsm.Comparison].
	compared *comparedVersions

	pools [fsm.NumPools]pool
	order [fsm.NumPools][]*pool  // where the requests meant for a pool go, best first
	ups   []*upstream            // those of all pools
	all   map[string]*upstream   // by instance id: also those that drain or are ejected
	tags  map[[16]byte]*upstream // the same by the tag that cookies have
	hash  routekey.HashSource
	panic bool // so few instances are usable that all are used
	stamp targetStamp

	stateLife time.Duration // see stateLifeOf

	shards   *shardMap     // nil unless the service routes by shard
	replaced chan struct{} // closed when the newest plan has another target

	// onDownNodes has the ids of the instances whose node is down; nil for none.
	onDownNodes map[string]bool

	cookie   cookieSpec
	hsts     string // see hstsValue
	exposure exposure
	site
}

// targetStamp identifies what a target was made from. An equal stamp means that the target
// need not be made anew. Whatever a field is made from must also be in [planBasis] or in [groupOfChange].
type targetStamp struct {
	index   uint64 // of the service; see fsm.ServiceIndex
	nodes   uint64 // the sum of what the nodes' rows say of zones and weights
	ejected uint64 // counts the changes of ejections
	shards  uint64 // see shardsStamp

	comparison  fsm.Comparison
	maintenance *fsm.Maintenance // nil for none; a change makes a new row
	followed    *followed
	passwords   string // see passwordsStamp
	isRecorded  bool   // its requests go into an access log
}

// join adds a waiter to one of the service's queues; nil when both together are full.
func (t *target) join(q *throttle.Queue) chan struct{} {
	other := &t.queue
	if q == other {
		other = &t.paused
	}
	turn := q.Join(t.spec.Limits.MaxQueue - int(other.Len()))
	if turn == nil {
		t.events.queueFull.Add(1)
	}
	return turn
}

// release stops counting a request that pick or [upstream.claim] has counted. A negative latency
// says nothing about the instance.
func (t *target) release(i *instance, now, latency time.Duration) {
	i.load.End(now, latencyOf(latency))
	i.stats.inflight.Add(-1)
	t.queue.Signal(1)
	i.turns.Signal(1)
}

// unknownLatency is for a request that says nothing about the speed of its instance.
const unknownLatency = -1

// latencyOf bounds a measured latency from below, so that an average of a
// local instance never is zero.
func latencyOf(d time.Duration) time.Duration {
	if d < 0 {
		return unknownLatency
	}
	return max(d, time.Microsecond)
}

package proxy

import (
	"context"
	"errors"
	"math"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/rounds"
	"github.com/pacelinehq/paceline/durablekeys/silence"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/elapsed"
	"github.com/pacelinehq/paceline/internal/sys/shortage"
	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/internal/witness"
	"github.com/pacelinehq/paceline/routing/balance"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/ejection"
	"github.com/pacelinehq/paceline/routing/internal/h2c"
	"github.com/pacelinehq/paceline/routing/internal/header"
	"github.com/pacelinehq/paceline/routing/internal/measure"
	"github.com/pacelinehq/paceline/routing/internal/retry"
	"github.com/pacelinehq/paceline/routing/internal/throttle"
	"github.com/pacelinehq/paceline/routing/internal/timed"
	"github.com/pacelinehq/paceline/routing/portstream"
)

// upstream is an instance as one plan has it. It is immutable.
type upstream struct {
	fsm.Endpoint
	*instance
	pool         fsm.Pool
	avoidedUntil time.Time // see [fsm.State.Avoidances]
}

// isAvoided reports whether the instance is too slow for new sessions. now is the cluster's time, [env.sessionTime].
func (u *upstream) isAvoided(now time.Time) bool { return now.Before(u.avoidedUntil) }

// claim counts a request as in flight at an instance that the balancer has not picked, and returns it.
func (u *upstream) claim() *upstream {
	u.stats.inflight.Add(1)
	u.load.Begin()
	return u
}

// instance is what this node knows of one incarnation of an instance. It
// outlives the plans that it stands in.
type instance struct {
	id, group, addr string
	node            string
	release         fsm.Release
	hasTurns        bool
	turnSecret      string        // see [fsm.State.TurnSecretOf]
	handles         []string      // see [fsm.Template.Handles]
	since           time.Duration // when it became usable; the planner's own
	load            balance.Load
	stats           counters
	streams         atomic.Int64 // the tunnels, TCP connections and event streams among stats.inflight
	alarms          atomic.Int64 // the alarms among stats.inflight
	tasks           atomic.Int64 // and the tasks
	questions       atomic.Int64 // and the questions
	completedAt     atomic.Int64 // see noteCompleted; 0 for never
	handledAlarmAt  atomic.Int64 // see noteHandledAlarm; 0 for never
	ejection        ejection.State
	witnesses       witness.Log  // empty unless it holds state
	failedShard     atomic.Int64 // of the last key that has failed
	silence         silence.Log  // empty unless it has durable keys
	backlog         measure.Backlog
	turns           throttle.Queue  // see awaitTurn
	lastSample      measure.Reading // Sample's own
	usage           measure.Usage   // [Proxy.sampling] guards it
	progress        progress        // the janitor's own
	probedErrors    uint64          // the janitor's own; see agentWatch
	isBeingChecked  atomic.Bool     // see lossWatch
	cfg             *Config
	dialled         *socket.Tracker[*upConn]
	allIdle         *idleCount
	h2c             h2c.Pool
	rounds          rounds.Gate[*roundTurn]
	batchesResumeAt atomic.Int64  // see batchPause
	suspect         chan struct{} // has a value while a suspect turn runs

	mu    sync.Mutex
	idle  []*upConn // the one used last is the last
	gone  bool      // no plan has it; connections are closed after use
	dials map[*dialling]struct{}
}

// upConn is one connection to an instance.
type upConn struct {
	timed.Socket
	inst      *instance
	reader    *http1.Reader
	call      *h2c.Call // the same as Conn for an instance that speaks h2c, else nil
	resp      http1.Response
	used      bool // it has answered a request before
	parked    time.Duration
	idleLimit time.Duration // see header.KeepAliveLimit
	mustClose bool          // something before the final response rules out another request
	isBounded bool          // see boundSockets
	raw       syscall.RawConn
	peek      func(fd uintptr) // sets unread; kept because making it anew allocates
	unread    bool             // bytes or an end have come
	moved     atomic.Int64     // when a part of a request's body was written last
	// waitsSince is since when a request waits for the head of its answer: 0 for none,
	// negative if it must not be sent again, waitCancelled once cancelWaits ended it.
	waitsSince atomic.Int64
	client     attachedClient
	isLinkCut  func() bool // nil unless it leads through the instance's node
}

// waitCancelled marks a connection whose request was given up; see upConn.waitsSince.
const waitCancelled = math.MinInt64

// startWait notes that a request waits for the head of its answer from now on.
func (c *upConn) startWait(now time.Duration, repeatable bool) {
	since := max(int64(now), 1)
	if !repeatable {
		since = -since
	}
	c.waitsSince.Store(since)
}

// endWait notes that the request no longer waits. It reports false if cancelWaits has
// closed the connection.
func (c *upConn) endWait() bool { return c.waitsSince.Swap(0) != waitCancelled }

// isTooOld reports whether the server may be about to close an idle connection. unannounced
// is the limit for a server that has not said when it does.
func (c *upConn) isTooOld(now, unannounced time.Duration) bool {
	limit := c.idleLimit
	if limit == header.NoKeepAliveLimit {
		limit = unannounced
	}
	return now-c.parked >= limit
}

// moves notes that a part of a body was written, and sets the deadline for the next.
func (c *upConn) moves(stall time.Duration) {
	now := c.Clock.Now()
	c.moved.Store(int64(now))
	c.WriteIn(now, stall)
}

// reuse says which idle connections an attempt may use, besides what their servers have announced.
type reuse uint8

const (
	reuseAny    reuse = iota // the request can be sent again if the server closes the connection
	reuseRecent              // it cannot, so only those that no server would close yet
	reuseNone
)

// connectTo returns a connection for an attempt, idle or new, or else releases the instance.
// A new connection shows that instances accept them again, so it ends all pauses.
func (k *picker) connectTo(u *upstream, now time.Duration, which reuse) (*upConn, error) {
	t, e := k.t, k.p.env
	if c := u.idleConn(e, now, which); c != nil {
		return c, nil
	}

	ctx, cancel := k.untilShed()
	defer cancel()
	c, err := u.connect(ctx, e.clock, t.spec.Timeouts.Connect.Std())
	if err != nil {
		k.releaseInstance(u.instance, unknownLatency)
	} else {
		t.paused.Signal(math.MaxInt)
	}
	return c, err
}

// dialOutcome returns the outcome of an attempt that got no connection.
func dialOutcome(err error) retry.Outcome {
	if errors.Is(err, errUnresponsive) {
		return retry.Unreachable
	}
	if errors.Is(err, portstream.ErrLink) {
		return retry.LinkLost
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, errOtherPort) || shortage.Is(err) {
		return retry.Starved
	}
	return retry.Refused
}

// idleConn returns an idle connection, or nil. It skips those that the instance has closed or
// may be about to close, and those on which unexpected bytes have come.
func (i *instance) idleConn(e *env, now time.Duration, which reuse) *upConn {
	unannounced := idleUpstream
	if which == reuseRecent {
		unannounced = e.timing.recent
	}

	for which != reuseNone {
		c := i.takeIdle()
		if c == nil {
			break
		}
		if c.isTooOld(now, unannounced) {
			_ = c.Close()
			break // the others are older still
		}
		if c.alive() {
			return c
		}
		_ = c.Close()
	}
	return nil
}

// connect returns a new connection.
func (i *instance) connect(ctx context.Context, clk timed.Clock, timeout time.Duration) (*upConn, error) {
	return i.connectAt(ctx, clk, i.addr, timeout)
}

// connectAt returns a new connection to one of the instance's ports.
func (i *instance) connectAt(ctx context.Context, clk timed.Clock, address string, timeout time.Duration) (*upConn, error) {
	nc, err := i.dial(ctx, clk, address, timeout)
	if err != nil {
		return nil, err
	}
	c := &upConn{Socket: timed.Socket{Conn: socket.Direct(nc), Clock: clk}, inst: i, isLinkCut: i.watchLink()}
	c.reader = http1.NewReader(c.Conn, header.ResponseLimits())
	if s, ok := nc.(syscall.Conn); ok {
		c.raw, _ = s.SyscallConn() // without it, alive cannot tell
		c.peek = func(fd uintptr) { c.unread = !socket.IsQuiet(fd) }
	}
	i.dialled.Add(c, math.MaxInt)
	if err := ctx.Err(); err != nil { // the proxy may have closed all before this one was known
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// dialling is a connection that is being made.
type dialling struct {
	since  time.Duration
	cancel context.CancelCauseFunc
}

// instanceKeepAlive ends a quiet connection to a machine that has rebooted: it reacts to probes, so only its reset shows that
// the connection is gone. The count is the largest that Linux accepts, because silence is judged by [lossWatch].
var instanceKeepAlive = net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 15 * time.Second, Count: 127}

// dial opens a connection. [instance.cancelWaits] ends it early, when the instance turns out
// to be unreachable.
func (i *instance) dial(ctx context.Context, clk timed.Clock, address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	d := &dialling{clk.Now(), cancel}
	i.mu.Lock()
	if i.dials == nil {
		i.dials = map[*dialling]struct{}{}
	}
	i.dials[d] = struct{}{}
	i.mu.Unlock()
	nc, err := i.dialOnce(ctx, address, timeout)
	i.mu.Lock()
	delete(i.dials, d)
	i.mu.Unlock()
	if err != nil && context.Cause(ctx) == errUnresponsive { //nolint:errorlint // the very value
		err = errUnresponsive
	}
	return nc, err
}

// awaited reports whether a request has waited for the instance since before a
// time: for a connection, or for the head of an answer.
func (i *instance) awaited(before time.Duration) bool {
	i.mu.Lock()
	for d := range i.dials {
		if d.since <= before {
			i.mu.Unlock()
			return true
		}
	}
	i.mu.Unlock()
	old := false
	i.dialled.Each(func(c *upConn) {
		since := c.waitsSince.Load()
		old = old || c.inst == i && since != 0 && since != waitCancelled && max(since, -since) <= int64(before)
	})
	return old
}

// cancelWaits gives up the requests that wait for an unresponsive instance, so that
// they are retried elsewhere. Those that must not be sent again are given up only
// with all set.
func (i *instance) cancelWaits(all bool) {
	i.mu.Lock()
	for d := range i.dials {
		d.cancel(errUnresponsive)
	}
	i.mu.Unlock()
	i.dialled.Each(func(c *upConn) {
		since := c.waitsSince.Load()
		if c.inst != i || since == 0 || since == waitCancelled || since < 0 && !all {
			return
		}
		if c.waitsSince.CompareAndSwap(since, waitCancelled) {
			_ = c.Conn.Close()
		}
	})
}

// Close implements [net.Conn].
func (c *upConn) Close() error {
	c.inst.dialled.Remove(c)
	return c.Conn.Close()
}

func (i *instance) takeIdle() *upConn {
	i.mu.Lock()
	defer i.mu.Unlock()
	n := len(i.idle)
	if n == 0 {
		return nil
	}
	c := i.idle[n-1]
	i.idle[n-1] = nil
	i.idle = i.idle[:n-1]
	i.allIdle.remove(1)
	return c
}

// park keeps a connection for the next request, or closes it.
func (i *instance) park(c *upConn, now time.Duration) {
	c.used, c.parked, c.idleLimit = true, now, header.KeepAliveLimit(&c.resp)
	c.reader.Release()
	i.mu.Lock()
	keep := !i.gone && len(i.idle) < maxIdlePerInstance && i.allIdle.add()
	if keep {
		i.idle = append(i.idle, c)
	}
	i.mu.Unlock()
	if !keep {
		_ = c.Close()
	}
}

// expire closes the connections that have been idle since before a time, and returns how
// many are left.
func (i *instance) expire(before time.Duration) int {
	i.h2c.Expire(before)

	i.mu.Lock()
	old := 0
	for old < len(i.idle) && i.idle[old].parked < before {
		old++
	}
	closing := append([]*upConn(nil), i.idle[:old]...)
	i.idle = append(i.idle[:0], i.idle[old:]...)
	clear(i.idle[len(i.idle):cap(i.idle)])
	left := len(i.idle)
	i.allIdle.remove(old)
	i.mu.Unlock()
	for _, c := range closing {
		_ = c.Close()
	}
	return left
}

// retire closes the idle connections of an instance that is in no plan any more. Requests
// that it already has go on.
func (i *instance) retire() {
	i.mu.Lock()
	i.gone = true
	idle := i.idle
	i.idle = nil
	i.allIdle.remove(len(idle))
	i.mu.Unlock()
	for _, c := range idle {
		_ = c.Close()
	}
	i.h2c.Retire()
	if i.ejection.IsUnresponsive() || i.hasTurns { // the cluster confirms that it has ended, and a turn can run again
		i.cancelWaits(true)
	}
}

// counters count the requests to an instance or a service.
type counters struct {
	requests atomic.Uint64
	failures atomic.Uint64    // no answer could be had
	codes    [6]atomic.Uint64 // answers by class; 0 is none
	inflight atomic.Int64
	latency  measure.Histogram // until the head of the answer
	// successes has the times of the responses below 400. Failures are often fast, and would hide a slowdown.
	successes elapsed.Meter
	// latencySum is the sum of what latency counts, in nanoseconds.
	latencySum atomic.Uint64
	received   atomic.Uint64
	sent       atomic.Uint64
	grpcErrors atomic.Uint64 // calls that ended with a server error; they count as 2xx in codes
	unanswered atomic.Uint64 // attempts that an instance has accepted, and failed without a response
}

// begin counts a request as in flight, and reports false if the limit is reached.
func (c *counters) begin(limit int64) bool {
	if limit == 0 {
		c.inflight.Add(1)
		return true
	}
	for {
		n := c.inflight.Load()
		if n >= limit {
			return false
		}
		if c.inflight.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

func (c *counters) count(status int, latency time.Duration) {
	c.countLoad(latency)
	c.latency.Observe(latency)
	c.codes[codeClass(status)].Add(1)
	if status > 0 && status < http.StatusBadRequest {
		c.successes.Observe(latency)
	}
}

// countLoad counts a response only as load and as a sign of life. Versions are compared by the statuses and the histogram.
func (c *counters) countLoad(latency time.Duration) {
	c.requests.Add(1)
	c.latencySum.Add(uint64(latency))
}

func codeClass(status int) int {
	return min(status/100, 5) // clients treat a status above 599 as 5xx (RFC 9110, 15)
}

// alive reports whether an idle connection is still open, and no unexpected bytes have
// come on it.
func (c *upConn) alive() bool {
	if c.raw == nil {
		return true
	}
	return c.raw.Control(c.peek) == nil && !c.unread
}

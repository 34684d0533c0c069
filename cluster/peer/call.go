package peer

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// ErrNotSent is a request that never left this node. It is definite: nothing
// was done.
var ErrNotSent = errors.New("the node could not be reached")

// errRetired is a call that came too late for a stream whose lane is changing its route.
var errRetired = errors.Join(ErrNotSent, errors.New("the route to the node has changed"))

func errUnknown(node string) error {
	return errors.Join(ErrNotSent, fsm.Errorf(fsm.NotFound, "node", node, "is not known"))
}

// Lane separates the calls to one node, so that a large reply does not stand
// in the way of the write path.
type Lane byte

// Each lane has a stream of its own.
const (
	Core  Lane = iota // writes, read indexes, votes of confidence
	Bulk              // what the layers above send; it takes a detour around a broken link
	Data              // what stores send each other
	Files             // artifacts
)

// Call sends a request to a node and waits for its reply. A request to this
// node itself is answered in place. An error that is [ErrNotSent] or
// [ErrNotLeader] is definite; others may hide a request that was carried out.
func (p *Port) Call(ctx context.Context, node string, lane Lane, method string, req []byte) ([]byte, error) {
	if node == p.cfg.Name {
		return p.run(ctx, method, req)
	}
	if len(req)+maxMethod+16 > maxFrame {
		return nil, errors.Join(ErrNotSent, fsm.Errorf(fsm.TooLarge, "request", method, "is %d bytes long; at most %d are allowed", len(req), maxFrame))
	}
	c, err := p.caller(ctx, node, lane)
	if err != nil {
		return nil, err
	}
	resp, err := c.call(ctx, method, req)
	if errors.Is(err, errRetired) {
		if c, err = p.caller(ctx, node, lane); err != nil {
			return nil, err
		}
		resp, err = c.call(ctx, method, req)
	}
	if err != nil && ctx.Err() != nil && c.silentFor(p.silence(node)) {
		c.f.close() // a partition may have left it hanging; the next call dials anew
	}
	return resp, err
}

// Connect opens a lane's stream to a node unless it is open, so that a later call need not wait for the handshake.
func (p *Port) Connect(ctx context.Context, node string, lane Lane) error {
	_, err := p.caller(ctx, node, lane)
	return err
}

type laneKey struct {
	node string
	lane Lane
}

// laneConn is a lane's stream, dialled when it is needed.
type laneConn struct {
	busy chan struct{} // a lock that respects a context
	cur  *caller
	// route is that of cur, or of the last dial.
	route route
	// last is the newest direct stream, also after its end, for those without the lock.
	last atomic.Pointer[frameConn]
	// dial is the dial under way, nil for none.
	dial atomic.Pointer[laneDial]
}

type laneDial struct {
	route  route
	cancel context.CancelFunc
}

// Disconnected reports whether this node had streams of calls to another, and all of them have ended, as they do
// at once when its process dies. It dials nothing: the next call finds out whether the node is back.
func (p *Port) Disconnected(node string) bool {
	hadStream := false
	for lane := range Files + 1 {
		found, has := p.lanes.Load(laneKey{node, lane})
		if !has {
			continue
		}
		f := found.(*laneConn).last.Load()
		if f == nil {
			continue
		}

		select {
		case <-f.done:
			hadStream = true
		default:
			return false
		}
	}
	return hadStream
}

// StreamEnded returns a channel that gets a token when a stream of calls to another node ends. It is for one receiver.
func (p *Port) StreamEnded() <-chan struct{} { return p.ended }

func (p *Port) noteStreamEnd() {
	select {
	case p.ended <- struct{}{}:
	default: // a token is waiting already
	}
}

// caller returns a live stream to a node.
func (p *Port) caller(ctx context.Context, node string, lane Lane) (*caller, error) {
	addr, known := p.cfg.Members.Addr(node)
	if !known {
		return nil, errUnknown(node)
	}
	found, has := p.lanes.Load(laneKey{node, lane})
	if !has {
		found, _ = p.lanes.LoadOrStore(laneKey{node, lane}, &laneConn{busy: make(chan struct{}, 1)})
	}
	l := found.(*laneConn)
	if d := l.dial.Load(); d != nil && (d.route.addr != addr || d.route.via != p.relayTo(node, lane)) {
		d.cancel() // the node has moved, or the way to it
	}

	select {
	case l.busy <- struct{}{}:
	case <-ctx.Done():
		return nil, errors.Join(ErrNotSent, ctx.Err())
	}
	via := p.relayTo(node, lane) // with the lock, or a caller that has waited for it would undo a change
	if cur := l.liveTo(addr); cur != nil && l.route.via == via {
		<-l.busy
		return cur, nil
	}

	// A handshake outlives the call that began it. On a busy machine, short calls would otherwise begin
	// one after another and finish none.
	type dialled struct {
		caller *caller
		err    error
	}
	done := make(chan dialled, 1)
	started := p.callers.Go(func() {
		defer func() { <-l.busy }()
		cur, err := p.dialLane(ctx, l, laneKey{node, lane}, route{addr: addr, via: via})
		done <- dialled{cur, err}
	})
	if !started {
		<-l.busy
		return nil, errShuttingDown()
	}

	select {
	case d := <-done:
		return d.caller, d.err
	case <-ctx.Done():
		return nil, errors.Join(ErrNotSent, ctx.Err())
	}
}

func errShuttingDown() error {
	return errors.Join(ErrNotSent, fsm.Errorf(fsm.Unavailable, "", "", "the node is shutting down"))
}

// liveTo returns the lane's stream if it is open and leads to an address, and otherwise ends it. The caller has the lock.
func (l *laneConn) liveTo(addr string) *caller {
	if l.cur == nil {
		return nil
	}

	select {
	case <-l.cur.f.done:
	default:
		if l.route.addr == addr {
			return l.cur
		}
		l.cur.f.close()
	}
	l.cur = nil
	return nil
}

// dialLane gives a lane a new stream. ctx limits only the wait for the connection. The caller has the lock.
func (p *Port) dialLane(ctx context.Context, l *laneConn, key laneKey, r route) (*caller, error) {
	if l.cur != nil {
		l.cur.retire(p.silence(key.node))
		l.cur = nil
	}
	if key.lane == Bulk {
		r.seq = max(l.route.seq+1, uint64(time.Now().UnixNano())) // also above those of an earlier process
	}
	l.route = r

	whole, cancel := context.WithCancel(p.ctx)
	defer cancel()
	l.dial.Store(&laneDial{r, cancel})
	defer l.dial.Store(nil)

	s, err := p.dialWithin(whole, ctx, r, key.node, calls)
	if err != nil {
		p.suspect(key.node)
		return nil, errors.Join(ErrNotSent, err)
	}

	cur, ok := newCaller(s, &p.callers, p.eventsOf(key.node, r))
	if !ok {
		return nil, errShuttingDown()
	}
	l.cur = cur
	if r.via == "" {
		l.last.Store(cur.f)
	}
	return cur, nil
}

// callerEvents is what a [caller] reports.
type callerEvents struct {
	heard func()
	ended func() // may be nil
	// overdue is called when nothing has come back within dueWithin after a request.
	overdue   func()
	dueWithin time.Duration
}

func (p *Port) eventsOf(node string, r route) callerEvents {
	l := p.linkTo(node)
	heard := func() {
		if r.via != "" {
			return
		}
		p.cfg.Members.Heard(node)
		if l != nil {
			l.heard.Store(int64(p.uptime()))
		}
	}
	return callerEvents{heard: heard, ended: p.noteStreamEnd, overdue: func() { p.suspect(node) }, dueWithin: p.silence(node)}
}

// caller is the asking side of one stream.
type caller struct {
	f         *frameConn
	dueWithin time.Duration

	mu   sync.Mutex
	next uint64
	wait map[uint64]chan callReply
	lost bool
	// drained is set when the stream accepts no more calls, and is told when the last one has ended.
	drained chan struct{}

	heard    time.Time   // of the last frame
	asked    time.Time   // of the first request after a frame
	awaiting bool        // a request was sent since the last frame
	overdue  *time.Timer // runs while awaiting
}

type callReply struct {
	status  byte
	payload []byte
}

// newCaller reads and writes a stream until it ends, and reports false when
// the port is closed.
func newCaller(s *Stream, wg *async.Group, on callerEvents) (*caller, bool) {
	c := &caller{f: newFrameConn(s), wait: map[uint64]chan callReply{}, heard: time.Now(), dueWithin: on.dueWithin}
	c.overdue = time.AfterFunc(c.dueWithin, on.overdue)
	c.overdue.Stop()
	ok := wg.Go(c.f.writeLoop) && wg.Go(func() {
		c.f.readLoop(func(frame []byte) error {
			id, status, payload, err := splitReply(frame)
			if err != nil {
				return err
			}
			now := time.Now()
			on.heard()
			c.mu.Lock()
			c.heard, c.awaiting = now, false
			c.overdue.Stop()
			ch := c.take(id)
			c.mu.Unlock()
			if ch != nil {
				ch <- callReply{status, payload}
			}
			return nil
		})
		c.mu.Lock()
		c.lost = true
		for _, ch := range c.wait {
			close(ch)
		}
		clear(c.wait)
		c.mu.Unlock()
		if on.ended != nil {
			on.ended()
		}
	})
	if !ok {
		c.f.close()
	}
	return c, ok
}

func (c *caller) call(ctx context.Context, method string, req []byte) ([]byte, error) {
	c.f.calls.Add(1)
	defer c.f.calls.Add(-1)
	ch := make(chan callReply, 1)
	c.mu.Lock()
	if c.drained != nil {
		c.mu.Unlock()
		return nil, errRetired
	}
	if c.lost {
		c.mu.Unlock()
		return nil, errConnLost
	}
	if !c.awaiting {
		c.asked, c.awaiting = time.Now(), true
		c.overdue.Reset(c.dueWithin)
	}
	c.next++
	id := c.next
	c.wait[id] = ch
	c.mu.Unlock()
	if err := c.f.send(requestFrame(id, method, req), ctx.Done()); err != nil {
		c.forget(id)
		return nil, err
	}
	select {
	case r, ok := <-ch:
		if !ok {
			return nil, errConnLost
		}
		return decodeReply(r.status, r.payload)
	case <-ctx.Done():
		c.forget(id)
		return nil, ctx.Err()
	}
}

func (c *caller) forget(id uint64) {
	c.mu.Lock()
	c.take(id)
	c.mu.Unlock()
}

// take ends the wait for a reply, and returns its channel or nil. The caller has the lock.
func (c *caller) take(id uint64) chan callReply {
	ch := c.wait[id]
	delete(c.wait, id)
	if ch != nil && c.drained != nil && len(c.wait) == 0 {
		close(c.drained)
	}
	return ch
}

// retire ends the stream. Unless that has been silent, the calls under way get some time to end, so that their outcome is known.
func (c *caller) retire(silence time.Duration) {
	defer c.f.close()

	drained := make(chan struct{})
	c.mu.Lock()
	c.drained = drained
	isIdle := len(c.wait) == 0
	c.mu.Unlock()
	if isIdle || c.silentFor(silence) {
		return
	}

	limit := time.NewTimer(min(silence/2, longestDrain))
	defer limit.Stop()
	select {
	case <-drained:
	case <-c.f.done:
	case <-limit.C:
	}
}

// silentFor reports that nothing has come back for so long, although a reply was due for
// at least half of that time. A stream that was only idle is not silent.
func (c *caller) silentFor(d time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.heard) > d && time.Since(c.asked) > d/2
}

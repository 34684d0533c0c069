package sim

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

const (
	// longestVisit is how long a client stays, unless it stays until the load is over.
	longestVisit = 8 * time.Second
	// catchUpWithin is how long a listener waits for what has been committed. A node that cannot fetch it must close the connection sooner.
	catchUpWithin = time.Minute
)

// listenerLoad has clients listen to rooms at all machines, beside the load of turns and under its faults. It stands for the
// proxies that hold their connections.
type listenerLoad struct {
	t       *turnLoad
	program roomProgram

	mu sync.Mutex
	// connections has those whose clients have learned that they were accepted.
	connections []*connection
}

// run returns when the load is over. Connections may still be open then.
func (l *listenerLoad) run(ctx context.Context) {
	longestPause := 500 * time.Millisecond
	if l.t.w.opt.Bug != BugNone { // some bugs need a turn in the moment in which its leader is lost
		longestPause /= 5
	}

	c := &loadClient{w: l.t.w, rng: l.t.w.newRand(7400)}
	for pause(ctx, between(c.rng, time.Millisecond, longestPause)) == nil {
		key, entry := roomPrefix+itoa(c.rng.IntN(roomCount)), c.node()
		switch {
		case entry == nil:
		case c.rng.IntN(4) == 0:
			l.t.requests.Go(func() { _, _ = askCounts(context.WithoutCancel(ctx), entry, http.MethodPost, key) }) // the room records its outcome
		default:
			l.t.requests.Go(func() { l.visit(ctx, &connection{key: key, entry: entry}) })
		}
	}
}

// visit takes a connection from its opening to its end.
func (l *listenerLoad) visit(load context.Context, c *connection) {
	listener := l.open(c)
	if listener == nil {
		return
	}
	listener.Start(c)

	stay, cancel := context.WithTimeout(load, rand.N(longestVisit))
	defer cancel()
	if oneIn(8) { // it only listens, so no failed frame closes it
		c.await(load, func() bool { return false })
	} else {
		l.talk(stay, c, listener)
	}
	if !oneIn(4) {
		l.catchUp(c)
	}

	ctx, abandon := context.WithCancel(context.Background())
	defer abandon()
	c.isAbandoned = !c.entry.sameProcess(c.epoch)
	if c.isAbandoned { // a dead process tells nobody, and End only stops its goroutines
		abandon()
	}
	listener.End(ctx, c.end())
	l.t.w.log.add("listener", c.String())
}

// listenerOpener returns that of the running node, or nil, and the epoch of its process.
func (m *machine) listenerOpener() (durablekeys.ListenerOpener, int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.serves() {
		return nil, m.epoch
	}
	return m.proc.DurableKeys().Listeners(), m.epoch
}

// open runs a connection's opening turn, and returns its listener if it has been accepted.
func (l *listenerLoad) open(c *connection) durablekeys.Listener {
	opener, epoch := c.entry.listenerOpener()
	if opener == nil {
		return nil
	}
	c.epoch = epoch

	ctx, cancel := context.WithTimeout(context.Background(), l.t.drawTimeout())
	defer cancel()
	response, listener, _ := opener.Open(ctx, durableGroup, c.key, []byte("GET / HTTP/1.1\r\n\r\n"), c) // the room records its outcome
	if listener == nil {
		return nil
	}

	_, first, _ := bytes.Cut(response, []byte("\r\n\r\n"))
	c.opening = l.program.run(parsePost(first).Run)
	if c.opening == nil || !c.opening.accepts() {
		l.t.w.violate(turnsAreWellFormed, "no run has accepted a listener of %s with %q", c.key, response)
		return nil
	}

	if c.entry.sameProcess(epoch) { // a dead process does not respond
		l.mu.Lock()
		defer l.mu.Unlock()
		l.connections = append(l.connections, c)
	}
	return listener
}

// talk sends numbered frames until the stay or the connection ends. A proxy sends none after one that has failed, but
// this sometimes does, because the store must refuse those as well.
func (l *listenerLoad) talk(stay context.Context, c *connection, listener durablekeys.Listener) {
	for number := 1; pause(stay, rand.N(400*time.Millisecond)) == nil && c.isOpen(); number++ {
		ctx, cancel := context.WithTimeout(context.Background(), l.t.drawTimeout())
		err := listener.Take(ctx, durablekeys.Frame{Data: []byte(itoa(number))}, c)
		cancel()

		switch {
		case err == nil && c.entry.sameProcess(c.epoch):
			c.taken = number
		case oneIn(2):
			c.Close(durablekeys.FrameFailed)
		}
	}
}

// catchUp reads a room, and waits until a connection has got all that was published before, or is closed.
func (l *listenerLoad) catchUp(c *connection) {
	ctx, cancel := context.WithTimeout(context.Background(), catchUpWithin)
	defer cancel()
	state, err := askCounts(ctx, l.t.anyMachine(), http.MethodGet, c.key)
	if err != nil {
		return
	}

	want, isClosed := postsAfter(c.opening, l.program.run(state["run"]).lineage())
	c.await(ctx, func() bool { return !isClosed && c.count() >= len(want) })
	if ctx.Err() != nil {
		l.t.w.violate(listenersGetAll, "%s is still open, %s after it was sent %d frames", c, catchUpWithin, len(want))
	}
	c.hasCaughtUp = c.isOpen()
}

// parsePost returns a post without a run if a frame is none.
func parsePost(data []byte) (p post) {
	_ = json.Unmarshal(data, &p)
	return p
}

// connection is one client of a room. It implements [durablekeys.Connection] and [durablekeys.Client].
type connection struct {
	key     string
	entry   *machine
	epoch   int
	opening *roomRun
	// taken is the number of the last frame for which the node has reported no error.
	taken int
	// hasCaughtUp says that it has waited for all its frames, and isAbandoned that its process has died.
	hasCaughtUp, isAbandoned bool

	mu  sync.Mutex
	got []post
	// reason is "" while it is open. gotAt and closedAt are the times of its last frame and of that reason.
	reason          durablekeys.Reason
	gotAt, closedAt time.Time
}

// Send implements [durablekeys.Connection].
func (c *connection) Send(f *durablekeys.SharedFrame) {
	if !c.entry.sameProcess(c.epoch) {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.got = append(c.got, parsePost(f.Data))
	c.gotAt = time.Now()
}

// Close implements [durablekeys.Connection].
func (c *connection) Close(why durablekeys.Reason) {
	if !c.entry.sameProcess(c.epoch) {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reason == "" {
		c.reason, c.closedAt = why, time.Now()
	}
}

// HasLeft implements [durablekeys.Client].
func (c *connection) HasLeft() bool { return !c.isOpen() }

func (c *connection) isOpen() bool {
	isRunning := c.entry.isRunning(c.epoch)
	c.mu.Lock()
	defer c.mu.Unlock()
	return isRunning && c.reason == ""
}

func (c *connection) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.got)
}

// await returns once a condition holds, the connection is closed, or ctx ends.
func (c *connection) await(ctx context.Context, holds func() bool) {
	for c.isOpen() && !holds() {
		if pause(ctx, 200*time.Millisecond) != nil {
			return
		}
	}
}

// end returns the reason that a proxy would give for the end of the connection.
func (c *connection) end() durablekeys.Reason {
	why := durablekeys.ByClient
	if !c.entry.isRunning(c.epoch) {
		why = durablekeys.NodeStopping
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	return cmp.Or(c.reason, why)
}

// String describes the connection in one line.
func (c *connection) String() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return fmt.Sprintf("the connection at %s from %s, with %d frames taken, %d received and the reason %q", c.entry.name, c.opening, c.taken, len(c.got), c.reason)
}

package httpapi

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// state returns the state that the request asks for: at its consistency, and
// newer than its index when it blocks.
func (c *call) state() (*fsm.State, error) {
	if c.query == nil {
		if err := c.s.cfg.Cluster.Halted(); err != nil {
			return nil, err
		}
		s := c.s.cfg.Cluster.State()
		c.reflects(s, c.s.cfg.Cluster.Stale())
		return s, nil
	}
	if v := c.query.Get("index"); v != "" {
		index, _ := strconv.ParseUint(v, 10, 63)
		wait, err := c.span("wait", defaultWait, maxWait)
		if err != nil {
			return nil, err
		}
		if err := c.block(index+1, wait); err != nil {
			return nil, err
		}
	}
	return c.consistent()
}

// stateWith returns [call.state] with the row that the path names.
func stateWith[T any](c *call, find func(*fsm.State) (*T, error)) (*fsm.State, *T, error) {
	s, err := c.state()
	if err != nil {
		return nil, nil, err
	}
	row, err := find(s)
	return s, row, err
}

// unconfirmed is the answer of a node that started a moment ago, or without a
// quorum, and cannot know whether what it does not find exists.
func (c *call) unconfirmed() error {
	return fsm.Errorf(fsm.Unavailable, "node", c.s.cfg.Node, "is not ready: no leader has confirmed its state since it started").
		WithHint("try again shortly, or use another node")
}

// found refuses an answer that says that there is nothing when this node cannot
// know that.
func (c *call) found(rows int) error {
	if rows > 0 || c.complete {
		return nil
	}
	return c.unconfirmed()
}

func (c *call) reflects(s *fsm.State, age time.Duration) {
	c.lastRead = s
	c.index, c.stale = s.Index(), age
}

// consistent takes a state at the consistency that the request asks for: stale (the default),
// leader or strong.
func (c *call) consistent() (*fsm.State, error) {
	cluster := c.s.cfg.Cluster
	level := client.Consistency(c.query.Get("consistency"))
	maxStale, err := c.span("maxStale", -1, maxWait)
	if err != nil {
		return nil, err
	}
	if err := cluster.Halted(); err != nil {
		return nil, err
	}
	c.complete = cluster.Confirmed() // before the state is taken, which may get newer in between
	age := cluster.Stale()
	if (level == "" || level == client.Stale) && (maxStale < 0 || age <= maxStale) {
		s := cluster.State()
		c.reflects(s, age)
		return s, nil
	}
	if level == client.Strong {
		return c.fresh(cluster.StrongState)
	}
	return c.fresh(cluster.LeaderState)
}

// fresh takes a state that the cluster has confirmed.
func (c *call) fresh(read func(context.Context) (*fsm.State, error)) (*fsm.State, error) {
	ctx, cancel := context.WithTimeout(c.ctx, readTimeout)
	defer cancel()
	s, err := read(ctx)
	if err != nil {
		return nil, noFreshRead(ctx, err)
	}
	c.complete = true
	c.reflects(s, 0)
	return s, nil
}

func noFreshRead(ctx context.Context, err error) error {
	if fsm.KindOf(err) != fsm.Internal || ctx.Err() == nil {
		return err
	}
	return fsm.Errorf(fsm.NoLeader, "read", "", "found no leader within %s", readTimeout).
		WithHint("use consistency=stale to read this node's local state")
}

// block waits for an index, at most for wait. That the time is over is no
// error: the reader gets the present state.
func (c *call) block(index uint64, wait time.Duration) error {
	if c.s.cfg.Cluster.State().Index() >= index || wait == 0 {
		return nil
	}
	release, err := c.occupy(c.s.waits.blocked)
	if err != nil {
		return err
	}
	defer release()
	ctx, done := c.blocking(wait)
	defer done()
	if _, err := c.s.cfg.Cluster.WaitIndex(ctx, index); err != nil && ctx.Err() == nil {
		return err
	}
	return c.waitedEnough()
}

// blocking is [call.waiting] for a change of the cluster. It also ends when the node has lost the cluster, so that the
// client learns the age of the state, and can ask another node.
func (c *call) blocking(wait time.Duration) (ctx context.Context, done func()) {
	if c.contact == nil {
		c.contact = c.s.contact.lost()
	}

	ctx, stopWaiting := c.waiting(wait)
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(c.contact, cancel)
	return ctx, func() {
		stop()
		cancel()
		stopWaiting()
	}
}

// waitedEnough ends a blocking read with an error if nobody is there to get its answer, or
// somebody whose token is good no more.
func (c *call) waitedEnough() error {
	if _, err := c.s.stillValid(c.caller); err != nil {
		return err
	}
	return c.gin.Request.Context().Err()
}

// waiting returns the context of a request that takes long. It ends after a time, or with
// the client or the server. Once done is called, the client has as long as any
// other to take its answer.
func (c *call) waiting(wait time.Duration) (ctx context.Context, done func()) {
	c.waited = true
	c.unhurried()
	ctx, cancel := context.WithTimeout(c.ctx, wait)
	stop := context.AfterFunc(c.s.open, cancel)
	release := c.s.holdToken(c.caller, cancel)
	return ctx, func() {
		stop()
		release()
		cancel()
		_ = http.NewResponseController(c.gin.Writer).SetWriteDeadline(time.Now().Add(answerTimeout))
	}
}

// unhurried lifts the deadlines of the connection, which are made for
// requests that are answered at once.
func (c *call) unhurried() {
	rc := http.NewResponseController(c.gin.Writer)
	_ = rc.SetReadDeadline(time.Time{}) // a recorder in a test has none
	_ = rc.SetWriteDeadline(time.Time{})
}

// show answers with one row. With If-None-Match it says 304 while the row
// still is the one that the client has; with index too, it blocks until the
// row itself has changed, however much else has.
func show[T any](c *call, find func(*fsm.State) (*T, error)) error {
	return showAs(c, find, func(row *T) error { return c.json(http.StatusOK, row) })
}

// showAs is show for a row that is not told as JSON.
func showAs[T any](c *call, find func(*fsm.State) (*T, error), tell func(*T) error) error {
	return showRevised(c, find, func(_ *fsm.State, row *T) uint64 { return fsm.RevisionOf(row) }, tell)
}

// showRevised is showAs for a response whose revision depends on more than its row.
func showRevised[T any](c *call, find func(*fsm.State) (*T, error), revisionOf func(*fsm.State, *T) uint64, tell func(*T) error) error {
	wait, err := c.span("wait", defaultWait, maxWait)
	if err != nil {
		return err
	}
	until := time.Now().Add(wait)
	for {
		s, row, err := stateWith(c, find)
		if err != nil {
			return err
		}

		revision := revisionOf(s, row)
		c.etag(revision)
		if c.hasLiveData || !c.hasTag(revision) {
			return tell(row)
		}
		if !c.again(s.Index(), until) {
			return c.empty(http.StatusNotModified)
		}
	}
}

// again prepares another round of a blocking read, if there is time left.
func (c *call) again(index uint64, until time.Time) bool {
	hasLostCluster := c.contact != nil && c.contact.Err() != nil
	if c.query.Get("index") == "" || c.s.open.Err() != nil || hasLostCluster {
		return false
	}
	left := time.Until(until)
	if left <= 0 {
		return false
	}
	c.query.Set("index", strconv.FormatUint(index, 10))
	c.query.Set("wait", left.String())
	return true
}

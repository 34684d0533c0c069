package api

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
)

// State returns the state that the request asks for: at its consistency, and
// newer than its index when it blocks.
func (c *Call) State() (*fsm.State, error) {
	if c.Query == nil && !c.Route.StrongByDefault {
		if err := c.s.cfg.Cluster.Halted(); err != nil {
			return nil, err
		}
		s := c.s.cfg.Cluster.State()
		c.Reflects(s, c.s.cfg.Cluster.Stale())
		return s, nil
	}
	if v := c.Query.Get("index"); v != "" {
		index, _ := strconv.ParseUint(v, 10, 63)
		wait, err := c.Query.Span("wait", limits.DefaultWait, limits.MaxWait)
		if err != nil {
			return nil, err
		}
		if err := c.block(index+1, wait); err != nil {
			return nil, err
		}
	}
	return c.Consistent()
}

// StateWith returns [Call.State] with the row that the path names.
func StateWith[T any](c *Call, find func(*Call, *fsm.State) (*T, error)) (*fsm.State, *T, error) {
	s, err := c.State()
	if err != nil {
		return nil, nil, err
	}
	row, err := find(c, s)
	return s, row, err
}

// Unconfirmed returns the error of a node that cannot know whether a missing row exists, because it has just started or has no
// quorum.
func (c *Call) Unconfirmed() error {
	return fsm.Errorf(fsm.Unavailable, "node", c.s.cfg.Node, "is not ready: its state may be incomplete; see `paceline status`").
		WithHint("try again shortly, or use another node")
}

// Found refuses an empty result unless a leader has confirmed this node's state.
func (c *Call) Found(rows int) error {
	if rows > 0 || c.Complete {
		return nil
	}
	return c.Unconfirmed()
}

// Reflects records the state that the response is based on, and its age.
func (c *Call) Reflects(s *fsm.State, age time.Duration) {
	c.LastRead = s
	c.Index, c.Stale = s.Index(), age
}

// Consistent returns a state at the requested consistency: stale (the default of most routes), leader or strong.
func (c *Call) Consistent() (*fsm.State, error) {
	cluster := c.s.cfg.Cluster
	level := client.Consistency(c.Query.Get("consistency"))
	maxStale, err := c.Query.Span("maxStale", -1, limits.MaxWait)
	if err != nil {
		return nil, err
	}
	if level == "" && maxStale < 0 && c.Route.StrongByDefault {
		level = client.Strong
	}

	if err := cluster.Halted(); err != nil {
		return nil, err
	}
	c.Complete = cluster.Confirmed() // before the state is taken, which may get newer in between
	age := cluster.Stale()
	if (level == "" || level == client.Stale) && (maxStale < 0 || age <= maxStale) {
		s := cluster.State()
		c.Reflects(s, age)
		return s, nil
	}

	read := cluster.LeaderState
	if level == client.Strong {
		read = cluster.StrongState
	}
	s, err := c.fresh(read)
	return s, withStaleHint(err)
}

const staleHint = "use consistency=stale to read this node's local state"

// withStaleHint adds the remedy to the error of a read that has found no leader.
func withStaleHint(err error) error {
	e, ok := errors.AsType[*fsm.Error](err)
	if !ok || e.Kind != fsm.NoLeader || e.Hint != "" {
		return err
	}
	return e.WithHint(staleHint)
}

// StrongState returns a state that reflects every write that was acknowledged before the call.
func (c *Call) StrongState() (*fsm.State, error) { return c.fresh(c.s.cfg.Cluster.StrongState) }

// fresh reads a state that the cluster has confirmed.
func (c *Call) fresh(read func(context.Context) (*fsm.State, error)) (*fsm.State, error) {
	ctx, cancel := context.WithTimeout(c.Ctx, limits.ReadTimeout)
	defer cancel()
	s, err := read(ctx)
	if err != nil {
		return nil, noFreshRead(ctx, err)
	}
	c.Complete = true
	c.Reflects(s, 0)
	return s, nil
}

func noFreshRead(ctx context.Context, err error) error {
	if fsm.KindOf(err) != fsm.Internal || ctx.Err() == nil {
		return err
	}
	return fsm.Errorf(fsm.NoLeader, "read", "", "found no leader within %s", limits.ReadTimeout).WithHint(staleHint)
}

// block waits for an index, at most for wait. That the time is over is no
// error: the reader gets the present state.
func (c *Call) block(index uint64, wait time.Duration) error {
	if c.s.cfg.Cluster.State().Index() >= index || wait == 0 {
		return nil
	}
	release, err := c.occupy(c.s.waits.blocked)
	if err != nil {
		return err
	}
	defer release()
	ctx, done := c.Blocking(wait)
	defer done()
	if _, err := c.s.cfg.Cluster.WaitIndex(ctx, index); err != nil && ctx.Err() == nil {
		return err
	}
	return c.WaitedEnough()
}

// Blocking is [Call.Waiting] for a change of the cluster. It also ends when the node has lost the cluster, so that the
// client learns the age of the state, and can ask another node.
func (c *Call) Blocking(wait time.Duration) (ctx context.Context, done func()) {
	if c.contact == nil {
		c.contact = c.s.contact.lost()
	}

	ctx, stopWaiting := c.Waiting(wait)
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(c.contact, cancel)
	return ctx, func() {
		stop()
		cancel()
		stopWaiting()
	}
}

// WaitedEnough returns an error at the end of a blocking read if the client is gone, or its token is no longer valid.
func (c *Call) WaitedEnough() error {
	if _, err := c.s.stillValid(c.Caller); err != nil {
		return err
	}
	return c.gin.Request.Context().Err()
}

// Waiting returns the context of a long request. It ends after a time, or with the client or the server. Calling done gives the
// client the usual time to read the response.
func (c *Call) Waiting(wait time.Duration) (ctx context.Context, done func()) {
	c.Waited = true
	c.Unhurried()
	ctx, cancel := context.WithTimeout(c.Ctx, wait)
	stop := context.AfterFunc(c.s.open, cancel)
	release := c.s.holdToken(c.Caller, cancel)
	return ctx, func() {
		stop()
		release()
		cancel()
		_ = http.NewResponseController(c.gin.Writer).SetWriteDeadline(time.Now().Add(limits.AnswerTimeout))
	}
}

// Unhurried lifts the connection's deadlines, which suit only short requests.
func (c *Call) Unhurried() {
	rc := http.NewResponseController(c.gin.Writer)
	_ = rc.SetReadDeadline(time.Time{}) // a recorder in a test has none
	_ = rc.SetWriteDeadline(time.Time{})
}

// Show responds with one row, or with 304 if If-None-Match has its revision. With index as well, it blocks until that row
// changes.
func Show[T any](c *Call, find func(*Call, *fsm.State) (*T, error)) error {
	return ShowAs(c, find, func(row *T) error { return c.JSON(http.StatusOK, row) })
}

// ShowAs is [Show] for a row that is not sent as plain JSON.
func ShowAs[T any](c *Call, find func(*Call, *fsm.State) (*T, error), tell func(*T) error) error {
	return ShowRevised(c, find, func(_ *fsm.State, row *T) uint64 { return fsm.RevisionOf(row) }, tell)
}

// ShowRevised is [ShowAs] for a response whose revision depends on more than its row.
func ShowRevised[T any](c *Call, find func(*Call, *fsm.State) (*T, error), revisionOf func(*fsm.State, *T) uint64, tell func(*T) error) error {
	wait, err := c.Query.Span("wait", limits.DefaultWait, limits.MaxWait)
	if err != nil {
		return err
	}
	until := time.Now().Add(wait)
	for {
		s, row, err := StateWith(c, find)
		if err != nil {
			return err
		}

		revision := revisionOf(s, row)
		c.ETag(revision)
		if c.HasLiveData || !c.HasTag(revision) {
			return tell(row)
		}
		if !blockAgain(c, s.Index(), until) {
			return c.Empty(http.StatusNotModified)
		}
	}
}

// blockAgain prepares another round of a blocking read, if there is time left.
func blockAgain(c *Call, index uint64, until time.Time) bool {
	hasLostCluster := c.contact != nil && c.contact.Err() != nil
	if c.Query.Get("index") == "" || c.s.open.Err() != nil || hasLostCluster {
		return false
	}
	left := time.Until(until)
	if left <= 0 {
		return false
	}
	c.Query.Set("index", strconv.FormatUint(index, 10))
	c.Query.Set("wait", left.String())
	return true
}

// FindGroup returns the group that the path names.
func FindGroup(c *Call, s *fsm.State) (*fsm.Group, error) {
	return s.Groups.Lookup(c.Param("group"))
}

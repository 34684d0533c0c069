package httpapi

import (
	"context"
	"net/http"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// Written is what a write has left.
type Written[T any] struct {
	// Row is the row with the revision that the write gave it; nil when it was
	// removed since.
	Row *T
	// Index is that of the state that the answer reflects.
	Index uint64
	// Created says that the write made the row.
	Created bool
	// Superseded says that the write was answered before, and that its row is
	// not known to be the same since.
	Superseded bool
}

// isCurrent reports whether Row is what the write has left.
func (w Written[T]) isCurrent() bool { return w.Row != nil && !w.Superseded }

// write proposes a command and notes the index of its effects.
func (c *call) write(cmd fsm.Command) (fsm.Result, error) {
	res, err := c.s.cfg.Cluster.Propose(c.ctx, cmd)
	if err != nil {
		return res, err
	}
	c.index, c.stale, c.replayed = res.Index, 0, res.Replayed
	return res, nil
}

// remove has a command applied that leaves nothing to answer with.
func (c *call) remove(cmd fsm.Command) error {
	if _, err := c.write(cmd); err != nil {
		return err
	}
	return c.empty(http.StatusNoContent)
}

// save has a command applied and answers with the row that it leaves. Whether
// the command fits the present state is decided where it is applied: this node
// may not know yet what another one has acknowledged.
func save[T any](c *call, cmd fsm.Command, table func(*fsm.State) *fsm.Table[T], key string) error {
	w, err := propose(c.ctx, c.s.cfg.Cluster, cmd, table, key)
	if err != nil {
		return err
	}
	return reply(c, w, func(row *T) any { return row })
}

// propose has a command applied that leaves the row of a table with a key.
func propose[T any](ctx context.Context, cluster Cluster, cmd fsm.Command, table func(*fsm.State) *fsm.Table[T], key string) (Written[T], error) {
	res, err := cluster.Propose(ctx, cmd)
	if err != nil {
		return Written[T]{}, err
	}
	if row, ok := res.Value.(*T); ok {
		return Written[T]{Row: row, Index: res.Index, Created: res.Created}, nil
	}
	s := cluster.State()
	if s.Index() < res.Index { // it has stopped applying the log; the leader has answered
		return Written[T]{}, errOutcomeLost()
	}
	return answeredBefore(s, fsm.RequestIDFrom(ctx), table, key), nil
}

func errOutcomeLost() error {
	return fsm.Errorf(fsm.UnknownOutcome, "write", "", "was applied, but this node cannot read its result").
		WithHint("read the resource from another node")
}

// answeredBefore is what a remembered request has left: the row as it is now,
// with the revision of the first answer. With the present revision the client
// could overwrite a change that it has never seen.
func answeredBefore[T any](s *fsm.State, request string, table func(*fsm.State) *fsm.Table[T], key string) Written[T] {
	w := Written[T]{Index: s.Index(), Superseded: true}
	var first uint64 // stays 0 if the request was remembered without it
	if r, ok := s.Requests.Get(request); ok {
		first, w.Created = r.Revision, r.Created
	}
	if row, ok := table(s).Get(key); ok {
		w.Row, w.Superseded = fsm.AtRevision(row, first), fsm.RevisionOf(row) != first
	}
	return w
}

// reply tells the client what its write has left; body makes the answer of
// the row.
func reply[T any](c *call, w Written[T], body func(*T) any) error {
	c.index, c.stale = w.Index, 0
	if w.Superseded {
		c.gin.Writer.Header().Set(client.HeaderSuperseded, "true")
	}
	if w.Row == nil {
		return c.empty(http.StatusNoContent)
	}
	if revision := fsm.RevisionOf(w.Row); revision != 0 {
		c.etag(revision)
	}
	status := max(c.route.status, http.StatusOK)
	if w.Created {
		status = http.StatusCreated
	}
	if row, canWarn := any(w.Row).(interface{ Warnings() []string }); canWarn && w.Created {
		c.warn(row.Warnings())
	}
	if c.warning != "" {
		c.warn([]string{c.warning})
	}
	if c.passwordsWarning != "" {
		c.warn([]string{c.passwordsWarning})
	}
	return c.json(status, body(w.Row))
}

// warn adds a header for each warning about a write that has succeeded.
func (c *call) warn(warnings []string) {
	for _, text := range warnings {
		c.gin.Writer.Header().Add(client.HeaderWarning, text)
	}
}

// confirmRefusal tries something on this node's state. What that state refuses
// is tried again on a strong one, so that nobody is told that a thing does not
// exist, or has changed, by a node that is behind.
func (c *call) confirmRefusal(try func(*fsm.State) error) error {
	err := try(c.s.cfg.Cluster.State())
	switch fsm.KindOf(err) {
	case fsm.NotFound, fsm.Conflict, fsm.StaleRevision, fsm.Invalid, fsm.KeyReused:
	default:
		return err
	}
	s, err := c.fresh(c.s.cfg.Cluster.StrongState)
	if err != nil {
		return err
	}
	return try(s)
}

// has looks for the row of a table with a key.
func has[T any](table func(*fsm.State) *fsm.Table[T], key string) func(*fsm.State) bool {
	return func(s *fsm.State) bool { return table(s).Has(key) }
}

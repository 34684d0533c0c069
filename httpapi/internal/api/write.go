package api

import (
	"context"
	"errors"
	"net/http"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// Written is the result of a write.
type Written[T any] struct {
	// Row is the row with the revision that the write gave it; nil when it was
	// removed since.
	Row *T
	// Index is that of the state that the response reflects.
	Index uint64
	// Created says that the write made the row.
	Created bool
	// Superseded says that the write is a repetition, and that its row is
	// not known to be the same since.
	Superseded bool
}

// IsCurrent reports whether the row is still as the write left it.
func IsCurrent[T any](w Written[T]) bool { return w.Row != nil && !w.Superseded }

// Write proposes a command and notes the index of its effects.
func (c *Call) Write(cmd fsm.Command) (fsm.Result, error) {
	res, err := c.s.cfg.Cluster.Propose(c.Ctx, cmd)
	if err != nil {
		return res, err
	}
	c.Index, c.Stale, c.Replayed = res.Index, 0, res.Replayed
	return res, nil
}

// Remove proposes a command, and responds with 204.
func (c *Call) Remove(cmd fsm.Command) error {
	if _, err := c.Write(cmd); err != nil {
		return err
	}
	return c.Empty(http.StatusNoContent)
}

// Save proposes a command, and responds with the resulting row. Only Apply decides whether the command fits the state, because
// this node may be behind.
func Save[T any](c *Call, cmd fsm.Command, table func(*fsm.State) *fsm.Table[T], key string) error {
	w, err := Propose(c.Ctx, c.s.cfg.Cluster, cmd, table, key)
	if err != nil {
		return err
	}
	return Reply(c, w, func(row *T) any { return row })
}

// Propose proposes a command, and returns the resulting row of a table.
func Propose[T any](ctx context.Context, cluster Cluster, cmd fsm.Command, table func(*fsm.State) *fsm.Table[T], key string) (Written[T], error) {
	res, err := cluster.Propose(ctx, cmd)
	if err != nil {
		return Written[T]{}, err
	}
	if row, ok := res.Value.(*T); ok {
		return Written[T]{Row: row, Index: res.Index, Created: res.Created}, nil
	}
	s := cluster.State()
	if s.Index() < res.Index { // it has stopped applying the log; the leader has answered
		return Written[T]{}, ErrOutcomeLost()
	}
	return AnsweredBefore(s, fsm.RequestIDFrom(ctx), table, key), nil
}

// ErrOutcomeLost is the error of a write that was applied, but whose result this node cannot read.
func ErrOutcomeLost() error {
	return fsm.Errorf(fsm.UnknownOutcome, "write", "", "was applied, but this node cannot read its result").
		WithHint("read the resource from another node")
}

// AnsweredBefore returns the result of a repeated request: the row as it is now, with the revision of the first response. With
// the present revision, the client could overwrite a change that it has never seen.
func AnsweredBefore[T any](s *fsm.State, request string, table func(*fsm.State) *fsm.Table[T], key string) Written[T] {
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

// warner is a row that has warnings for whoever creates it.
type warner interface{ Warnings() []string }

var _ warner = (*fsm.Keyspace)(nil)

// Reply responds with the result of a write. body converts the row to the response's body.
func Reply[T any](c *Call, w Written[T], body func(*T) any) error {
	c.Index, c.Stale = w.Index, 0
	if w.Superseded {
		c.gin.Writer.Header().Set(client.HeaderSuperseded, "true")
	}
	if w.Row == nil {
		return c.Empty(http.StatusNoContent)
	}
	if revision := fsm.RevisionOf(w.Row); revision != 0 {
		c.ETag(revision)
	}
	status := max(c.Route.Status, http.StatusOK)
	if w.Created {
		status = http.StatusCreated
	}
	if row, canWarn := any(w.Row).(warner); canWarn && w.Created {
		c.Warn(row.Warnings())
	}
	if warning := JoinWarnings(c.Warning, c.PasswordsWarning); warning != "" {
		c.Warn([]string{warning})
	}
	return c.JSON(status, body(w.Row))
}

// JoinWarnings makes one text of two warnings, which may be empty, because clients show only the first header.
func JoinWarnings(first, second string) string {
	if first == "" || second == "" {
		return first + second
	}
	return first + "; " + second
}

// Warn adds a header for each warning about a write that has succeeded.
func (c *Call) Warn(warnings []string) {
	for _, text := range warnings {
		c.gin.Writer.Header().Add(client.HeaderWarning, text)
	}
}

// ConfirmRefusal runs try on this node's state, and again on a strong state if that refuses it. So a node that is behind never
// reports that a resource is missing or has changed.
func (c *Call) ConfirmRefusal(try func(*fsm.State) error) error {
	err := try(c.s.cfg.Cluster.State())
	switch fsm.KindOf(err) {
	case fsm.NotFound, fsm.Conflict, fsm.StaleRevision, fsm.Invalid, fsm.KeyReused:
	default:
		return err
	}
	s, err := c.StrongState()
	if err != nil {
		return err
	}
	return try(s)
}

// WriteAndRead proposes a command, and returns a state that has its effects.
func (c *Call) WriteAndRead(cmd fsm.Command) (*fsm.State, error) {
	res, err := c.Write(cmd)
	if err != nil {
		return nil, err
	}

	s := c.s.cfg.Cluster.State()
	if s.Index() < res.Index {
		return nil, ErrOutcomeLost()
	}
	return s, nil
}

// IsExisting reports whether a write failed because its key must not exist.
func IsExisting(err error) bool {
	e, is := errors.AsType[*fsm.Error](err)
	return is && e.Kind == fsm.Conflict && e.Message == "exists already"
}

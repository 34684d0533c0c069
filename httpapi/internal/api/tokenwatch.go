package api

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// tokenWatch ends streams and blocking reads when their token is revoked.
type tokenWatch struct {
	mu   sync.Mutex
	held map[*holding]struct{}
}

type holding struct {
	token *fsm.Token
	end   func()
}

// holdToken has end called when a token is revoked or expires, until release is called.
func (s *Server) holdToken(t *fsm.Token, end func()) (release func()) {
	ctx, cancel := context.WithCancel(context.Background())
	if !t.ExpiresAt.IsZero() {
		go s.endAtExpiry(ctx, t, end)
	}

	forget := s.held.hold(t, end)
	return func() {
		cancel()
		forget()
	}
}

// endAtExpiry checks a token now and then, because the cluster's time steps forward when a restarted node finds its leader.
func (s *Server) endAtExpiry(ctx context.Context, t *fsm.Token, end func()) {
	for async.Sleep(ctx, min(t.ExpiresAt.Sub(s.cfg.Cluster.Now()), time.Until(t.ExpiresAt), DataPatience)) {
		if _, err := s.unexpired(t); err != nil {
			end()
			return
		}
	}
}

// hold has end called when a token is revoked, until release is called.
func (w *tokenWatch) hold(t *fsm.Token, end func()) (release func()) {
	h := &holding{t, end}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.held == nil {
		w.held = map[*holding]struct{}{}
	}
	w.held[h] = struct{}{}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.held, h)
	}
}

// note looks at the tokens again after a change.
func (w *tokenWatch) note(set fsm.ChangeSet, s *fsm.State) {
	if !set.Reset && !slices.ContainsFunc(set.Changes, func(c fsm.Change) bool { return c.Table == fsm.TableTokens }) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for h := range w.held {
		if now, has := s.Tokens.Get(h.token.Name); len(h.token.Hash) > 0 && (!has || now.Actor() != h.token.Actor()) {
			h.end()
		}
	}
}

// endLocal ends the requests whose token only this node knows.
func (w *tokenWatch) endLocal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for h := range w.held {
		if len(h.token.Hash) == 0 {
			h.end()
		}
	}
}

// NoteChanges ends the streams and blocking reads of the tokens that a change set has revoked.
func (s *Server) NoteChanges(set fsm.ChangeSet) { s.held.note(set, s.cfg.Cluster.State()) }

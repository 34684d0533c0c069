package volumes

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// PreventPause waits until a group is not paused, and keeps it so until release is called. Several callers may do that at
// once. paused is the length of all of the group's pauses so far.
func (m *Manager) PreventPause(ctx context.Context, group string) (paused time.Duration, release func(), err error) {
	gates := &m.pauseGates
	err = gates.await(ctx, group, func(g *pauseGate) bool {
		if g.isClosed {
			return false
		}

		g.holders++
		paused = g.closedFor
		return true
	})
	if err != nil {
		return 0, nil, err
	}
	return paused, func() { gates.change(group, func(g *pauseGate) { g.holders-- }) }, nil
}

// pauseGate keeps the pauses of a group apart from its health checks, its stops and the starts of its consoles.
type pauseGate struct {
	holders   int
	isClosed  bool
	closedFor time.Duration
}

// pauseGates has the gates of all groups. Its zero value is ready for use.
type pauseGates struct {
	mu      sync.Mutex
	byGroup map[string]pauseGate
	changed async.Signal
}

// close waits until a group's gate has no holders. New ones may come meanwhile, so a long stop delays no health check.
func (gs *pauseGates) close(ctx context.Context, group string) (reopen func(), err error) {
	err = gs.await(ctx, group, func(g *pauseGate) bool {
		g.isClosed = g.holders == 0
		return g.isClosed
	})
	if err != nil {
		return nil, err
	}

	closedAt := time.Now()
	return func() {
		gs.change(group, func(g *pauseGate) {
			g.isClosed = false
			g.closedFor += time.Since(closedAt)
		})
	}, nil
}

// await calls enter after each change, until it returns true.
func (gs *pauseGates) await(ctx context.Context, group string, enter func(*pauseGate) bool) error {
	for {
		changed := gs.changed.Wait()

		var hasEntered bool
		gs.edit(group, func(g *pauseGate) { hasEntered = enter(g) })
		if hasEntered {
			return nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (gs *pauseGates) change(group string, f func(*pauseGate)) {
	gs.edit(group, f)
	gs.changed.Fire()
}

func (gs *pauseGates) edit(group string, f func(*pauseGate)) {
	gs.mu.Lock()
	defer gs.mu.Unlock()

	if gs.byGroup == nil {
		gs.byGroup = map[string]pauseGate{}
	}
	g := gs.byGroup[group]
	f(&g)
	gs.byGroup[group] = g
}

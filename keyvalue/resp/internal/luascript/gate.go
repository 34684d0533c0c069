package luascript

import (
	"sync/atomic"
	"time"
)

// gate admits a few scripts at once. Those that wait hold memory too, so their number is also bounded.
type gate struct {
	inside     chan struct{}
	waiting    atomic.Int64
	maxWaiting int64
}

func newGate(capacity, maxWaiting int) *gate {
	return &gate{inside: make(chan struct{}, capacity), maxWaiting: int64(maxWaiting)}
}

// enter reports whether the caller was admitted before the deadline. If so, it must call leave.
func (g *gate) enter(deadline time.Time) bool {
	select {
	case g.inside <- struct{}{}:
		return true
	default:
	}

	waiting := g.waiting.Add(1)
	defer g.waiting.Add(-1)
	if waiting > g.maxWaiting {
		return false
	}

	select {
	case g.inside <- struct{}{}:
		return true
	case <-time.After(time.Until(deadline)):
		return false
	}
}

func (g *gate) leave() { <-g.inside }

package peer

import (
	"context"
	"sync"
	"time"
)

// A handshake costs as much CPU time as a hundred calls. A node of a large cluster that began dozens at once would
// respond to nobody for seconds, and the others would replace their streams to it, with further handshakes. So:
//
//	handshakes for calls to a minor node ──► take turns, a few at a time
//	a stream to or from a minor node     ──► may be silent for longer before it is replaced
//
// [Minors] says which nodes those are.

// Minors knows the nodes that are one of many, and on which no quorum depends.
type Minors interface {
	IsMinor(node string) bool
}

// MinorsFunc is a function as [Minors].
type MinorsFunc func(node string) bool

// IsMinor implements [Minors].
func (f MinorsFunc) IsMinor(node string) bool { return f(node) }

func (p *Port) isMinor(node string) bool { return p.cfg.Minors != nil && p.cfg.Minors.IsMinor(node) }

// silence returns how long a stream of calls to a node may be without a reply.
func (p *Port) silence(node string) time.Duration {
	if p.isMinor(node) || p.isMinor(p.cfg.Name) {
		return MinorPatience * p.cfg.Silence
	}
	return p.cfg.Silence
}

// awaitTurn returns when a handshake may begin, or ctx has ended. The turn lasts until done is called, but no longer
// than longestTurn, so that a frozen node holds up the others only briefly.
func (p *Port) awaitTurn(ctx context.Context) (done func()) {
	select {
	case p.turns <- struct{}{}:
	case <-ctx.Done():
		return func() {}
	}

	release := sync.OnceFunc(func() { <-p.turns })
	timer := time.AfterFunc(longestTurn, release)
	return func() {
		timer.Stop()
		release()
	}
}

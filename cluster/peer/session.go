package peer

import (
	"context"
	"errors"
)

var errRouteChanged = errors.New("the route to the node has changed")

// DialSession opens a stream of the kind [Session] along the route of the lane [Bulk]. The port closes the newest one to
// each node when that route changes.
func (p *Port) DialSession(ctx context.Context, node string) (*Stream, error) {
	addr, isKnown := p.cfg.Members.Addr(node)
	l := p.linkTo(node)
	if !isKnown || l == nil {
		return nil, errUnknown(node)
	}

	r := route{addr: addr, via: l.currentState().via}
	s, err := p.dialWithin(ctx, ctx, r, node, Session)
	if err != nil {
		p.suspect(node)
		return nil, err
	}

	l.mu.Lock()
	l.session = s
	isOutdated := l.state.via != r.via
	l.mu.Unlock()

	if isOutdated {
		s.Discard()
		return nil, errRouteChanged
	}
	return s, nil
}

// Suspect has the link to a node probed, because a session has got no response on it.
func (p *Port) Suspect(node string) { p.suspect(node) }

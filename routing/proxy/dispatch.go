package proxy

import (
	"errors"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/portstream"
)

// dispatch takes a request through its stages, and reports whether the client may send another. The stage accept has
// read its head, by HTTP/1 or HTTP/2. The files of each stage begin with its name.
func (p *Proxy) dispatch(from *party, to downstream, w *work, quota *connQuota) bool {
	w.visit = visit{from: from, began: p.clock.Now()}

	pl, own := from.match(w)
	if own == nil {
		own = from.admit(pl, to, w, quota)
	}
	if own != nil {
		return w.decline(to, own)
	}

	again := w.x.run()
	w.x.record()
	return again
}

// run chooses instances until one has responded, and forwards that response or else the failure. It reports whether
// the client may send another request.
func (x *exchange) run() bool {
	defer x.closeSpool()
	if err := x.receiveBody(); err != nil {
		return x.replyBodyError(err)
	}
	if x.t.spec.Stickiness.Strategy != fsm.StickyStateless {
		x.session.open()
	}

	var err error
	for x.find() {
		if x.needsTurn(x.up) {
			if again, isDone := x.takeTurn(); isDone {
				return again
			}
			continue
		}

		var c *upConn
		if c, err = x.try(); c != nil {
			return x.forward(c)
		}
		if errors.Is(err, portstream.ErrStopped) { // a client reconnects to this proxy's successor, but gives up after a 503
			x.err = err
			x.to.reset()
			return false
		}
	}
	return x.replyFailure(x.attempts.Last(), err)
}

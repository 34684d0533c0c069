package resp

import (
	"context"
)

// reservation is a connection's turn to read large commands and carry them out. Its zero value never waits.
type reservation struct {
	reserve func() (release func())
	release func() // nil while it is not the connection's turn
}

func (s *Server) newReservation(ctx context.Context) reservation {
	return reservation{reserve: func() func() { return s.cfg.Store.ReserveBuffer(ctx) }}
}

// hold begins or ends the turn, between two reads. A large transaction keeps it until EXEC, like one large command.
func (r *reservation) hold(isNeeded bool) {
	if isNeeded {
		r.begin()
	} else {
		r.end()
	}
}

func (r *reservation) begin() {
	if r.reserve != nil && r.release == nil {
		r.release = r.reserve()
	}
}

func (r *reservation) end() {
	if r.release != nil {
		r.release()
		r.release = nil
	}
}

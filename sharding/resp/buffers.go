package resp

import (
	"context"

	"github.com/pacelinehq/paceline/sharding/store"
)

// bufferReserver is implemented by a [Store] that limits how many large requests a node reads at a time.
type bufferReserver interface {
	ReserveBuffer(ctx context.Context) (release func())
}

var _ bufferReserver = (*store.Store)(nil)

// reservation is a connection's turn to read large commands and carry them out. Its zero value never waits.
type reservation struct {
	reserve func() (release func())
	release func() // nil while it is not the connection's turn
}

func (s *Server) newReservation(ctx context.Context) reservation {
	reserver, ok := s.cfg.Store.(bufferReserver)
	if !ok {
		return reservation{}
	}
	return reservation{reserve: func() func() { return reserver.ReserveBuffer(ctx) }}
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

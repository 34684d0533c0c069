package proxy

import (
	"net"

	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/timed"
)

// MaxGathered is maxGathered.
const MaxGathered = maxGathered

// H2Conn is the connection that net/http gets, with a budget of its own.
type H2Conn struct{ *h2conn }

// NewH2Conn wraps a client's connection.
func NewH2Conn(nc net.Conn) H2Conn {
	clock := timed.NewClock()
	c := &conn{Conn: nc, Clock: clock, nc: nc}
	c.p = &Proxy{env: &env{clock: clock, timing: standardTiming()}}
	c.p.budget = budget.New(budget.Cost{Files: 10, Bytes: 1 << 20}, clock.Now)
	c.p.budget.Open(&c.claim, c, budget.Owner{})
	return H2Conn{newH2Conn(c, nil)}
}

// Run is the connection's goroutine.
func (h H2Conn) Run() { h.run() }

// Charged is the memory that the budget counts.
func (h H2Conn) Charged() int64 { return h.c.p.budget.Used().Bytes }

package spool

import (
	"time"

	"github.com/pacelinehq/paceline/routing/internal/timed"
)

const (
	// minUploadRate is the least that a buffered body must bring in a second, in bytes.
	minUploadRate = 1 << 10
)

// pace holds a buffered body to minUploadRate. The body has the stall timeout, and each byte gives a part of that time back.
// So it may be slower for a while, but a fast beginning pays for no more than one timeout.
type pace struct {
	clk   timed.Clock
	stall time.Duration
	due   time.Duration
}

func newPace(clk timed.Clock, stall time.Duration) pace { return pace{clk, stall, clk.Now() + stall} }

// Stall returns the longest pause of the body.
func (p *pace) Stall() time.Duration { return p.stall }

// TimeLeft is how long the next read may wait.
func (p *pace) TimeLeft() time.Duration { return p.due - p.clk.Now() }

// earn notes n bytes that had arrived with some time left. The time for storing them is not the client's.
func (p *pace) earn(n int, left time.Duration) {
	p.due = p.clk.Now() + min(p.stall, left+time.Duration(n)*time.Second/minUploadRate)
}

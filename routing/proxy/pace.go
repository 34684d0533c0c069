package proxy

import "time"

// pace holds a buffered body to minUploadRate. The body has the stall timeout, and each byte gives a part of that time back.
// So it may be slower for a while, but a fast beginning pays for no more than one timeout.
type pace struct {
	clk   clock
	stall time.Duration
	due   time.Duration
}

func newPace(clk clock, stall time.Duration) pace { return pace{clk, stall, clk.now() + stall} }

// Stall returns the longest pause of the body.
func (p *pace) Stall() time.Duration { return p.stall }

// timeLeft is how long the next read may wait.
func (p *pace) timeLeft() time.Duration { return p.due - p.clk.now() }

// earn notes n bytes that had arrived with some time left. The time for storing them is not the client's.
func (p *pace) earn(n int, left time.Duration) {
	p.due = p.clk.now() + min(p.stall, left+time.Duration(n)*time.Second/minUploadRate)
}

package proxy

import (
	"net"
	"time"
)

// clock tells the time since a proxy began, which is all it needs: it never
// goes back and costs half of a time.Now.
type clock struct{ base time.Time }

// newClock returns a clock that starts now.
func newClock() clock { return clock{time.Now()} }

// now returns the time since the clock started.
func (c clock) now() time.Duration { return time.Since(c.base) }

// at converts a reading of the clock to a time. A deadline at 0 has always passed.
func (c clock) at(d time.Duration) time.Time { return c.base.Add(d) }

// timedConn is one side of a connection, with cheap deadlines. Setting one costs as much as a
// small system call, so a deadline within an eighth of the wanted wait stays as it is.
type timedConn struct {
	net.Conn
	clk     clock
	readBy  time.Duration
	writeBy time.Duration
}

// readIn bounds the next reads to a wait from now on.
func (s *timedConn) readIn(now, wait time.Duration) {
	if by := now + wait; !near(s.readBy, by, wait) {
		s.readBy = by
		_ = s.SetReadDeadline(s.clk.at(by))
	}
}

// writeIn bounds the next writes to a wait from now on.
func (s *timedConn) writeIn(now, wait time.Duration) {
	if by := now + wait; !near(s.writeBy, by, wait) {
		s.writeBy = by
		_ = s.SetWriteDeadline(s.clk.at(by))
	}
}

// limit bounds the next reads and writes to a wait from now on.
func (s *timedConn) limit(now, wait time.Duration) {
	s.readBy, s.writeBy = now+wait, now+wait
	_ = s.SetDeadline(s.clk.at(now + wait))
}

// near reports whether the present deadline is close enough to the wanted one.
func near(armed, wanted, wait time.Duration) bool {
	slack := wait >> 3
	return armed > wanted-slack && armed < wanted+slack
}

// interrupt ends reads, now and later, until the next deadline is set. If another goroutine
// reads, that one must call [timedConn.forgetReadDeadline].
func (s *timedConn) interrupt() { _ = s.SetReadDeadline(s.clk.base) }

// forgetReadDeadline makes the next readIn set its deadline in any case.
func (s *timedConn) forgetReadDeadline() { s.readBy = 0 }

// forgetWriteDeadline makes the next writeIn set its deadline in any case.
func (s *timedConn) forgetWriteDeadline() { s.writeBy = 0 }

// hasReadDeadline reports whether a read deadline was set since the last forgetReadDeadline.
func (s *timedConn) hasReadDeadline() bool { return s.readBy != 0 }

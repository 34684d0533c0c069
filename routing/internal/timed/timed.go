// Package timed has the clock of the proxy, and connections whose deadlines are cheap to renew.
package timed

import (
	"net"
	"time"
)

// Clock returns the time since it started. It never goes back, and a reading costs half of a time.Now.
type Clock struct{ base time.Time }

// NewClock returns a clock that starts now.
func NewClock() Clock { return Clock{time.Now()} }

// Now returns the time since the clock started.
func (c Clock) Now() time.Duration { return time.Since(c.base) }

// At converts a reading of the clock to a time. A deadline at 0 has always passed.
func (c Clock) At(d time.Duration) time.Time { return c.base.Add(d) }

// Socket is a connection with cheap deadlines. Setting one costs as much as a small system call, so a deadline within
// an eighth of the wanted wait stays as it is.
type Socket struct {
	net.Conn
	Clock   Clock
	readBy  time.Duration
	writeBy time.Duration
}

// ReadIn bounds the next reads to a wait from now on.
func (s *Socket) ReadIn(now, wait time.Duration) {
	if by := now + wait; !near(s.readBy, by, wait) {
		s.readBy = by
		_ = s.SetReadDeadline(s.Clock.At(by))
	}
}

// WriteIn bounds the next writes to a wait from now on.
func (s *Socket) WriteIn(now, wait time.Duration) {
	if by := now + wait; !near(s.writeBy, by, wait) {
		s.writeBy = by
		_ = s.SetWriteDeadline(s.Clock.At(by))
	}
}

// Limit bounds the next reads and writes to a wait from now on.
func (s *Socket) Limit(now, wait time.Duration) {
	s.readBy, s.writeBy = now+wait, now+wait
	_ = s.SetDeadline(s.Clock.At(now + wait))
}

// near reports whether the present deadline is close enough to the wanted one.
func near(armed, wanted, wait time.Duration) bool {
	slack := wait >> 3
	return armed > wanted-slack && armed < wanted+slack
}

// Interrupt ends reads, now and later, until the next deadline is set. If another goroutine
// reads, that one must call [Socket.ForgetReadDeadline].
func (s *Socket) Interrupt() { _ = s.SetReadDeadline(s.Clock.base) }

// ForgetReadDeadline makes the next ReadIn set its deadline in any case.
func (s *Socket) ForgetReadDeadline() { s.readBy = 0 }

// ForgetWriteDeadline makes the next WriteIn set its deadline in any case.
func (s *Socket) ForgetWriteDeadline() { s.writeBy = 0 }

// HasReadDeadline reports whether a read deadline was set since the last ForgetReadDeadline.
func (s *Socket) HasReadDeadline() bool { return s.readBy != 0 }

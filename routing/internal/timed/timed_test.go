package timed_test

import (
	"net"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/timed"
)

// countingConn counts the read deadlines that are set.
type countingConn struct {
	net.Conn
	set int
}

func (c *countingConn) SetReadDeadline(time.Time) error {
	c.set++
	return nil
}

func TestANearDeadlineIsKept(t *testing.T) {
	c := &countingConn{}
	s := timed.Socket{Conn: c, Clock: timed.NewClock()}
	readAt := func(now time.Duration, want int) {
		t.Helper()
		s.ReadIn(now, 80*time.Second)
		if c.set != want {
			t.Errorf("at %v, %d deadlines were set, want %d", now, c.set, want)
		}
	}

	readAt(0, 1)
	readAt(9*time.Second, 1)
	readAt(10*time.Second, 2)
	s.ForgetReadDeadline()
	readAt(10*time.Second, 3)
}

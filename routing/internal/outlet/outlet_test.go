package outlet_test

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/outlet"
)

// pipe is a socket without buffers, and the holder of its claim.
type pipe struct{ net.Conn }

func (p pipe) ReadWithin(b []byte, wait time.Duration) (int, error) {
	_ = p.SetReadDeadline(time.Now().Add(wait))
	return p.Read(b)
}

func (p pipe) Abort() { _ = p.Close() }

func (p pipe) Shed() { p.Abort() }

func (pipe) IdleSince() (time.Duration, bool) { return 0, false }

// served is a WebSocket in virtual time. ended gets its reason once it has finished.
type served struct {
	*outlet.WebSocket
	t      *testing.T
	client net.Conn
	budget *budget.Budget
	ended  chan durablekeys.Reason
}

func handshake(t *testing.T) *http1.Request {
	var req http1.Request
	const head = "GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
	if _, err := http1.ParseRequest([]byte(head), &req); err != nil {
		t.Fatal(err)
	}
	return &req
}

// withWebSocket checks that the outlet gives back all that it has charged.
func withWebSocket(t *testing.T, test func(*served)) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		defer client.Close()
		s := &served{t: t, client: client, ended: make(chan durablekeys.Reason, 1)}
		s.budget = budget.New(budget.Cost{Files: 10, Bytes: 1 << 30}, func() time.Duration { return 0 })
		var claim budget.Claim
		s.budget.Open(&claim, pipe{server}, budget.Owner{})

		var err error
		if s.WebSocket, err = outlet.NewWebSocket(handshake(t), pipe{server}, &claim); err != nil {
			t.Fatal(err)
		}
		go func() {
			s.Serve(func(durablekeys.Frame) durablekeys.Reason { return "" })
			s.Finish()
			s.ended <- s.Reason()
		}()

		test(s)
		if used := s.budget.Used(); used != (budget.Cost{}) {
			t.Errorf("the budget is still charged with %+v", used)
		}
	})
}

func (s *served) expect(want string) {
	s.t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(s.client, got); err != nil || string(got) != want {
		s.t.Fatalf("got %q, want %q: %v", got, want, err)
	}
}

func (s *served) wantEnd(want durablekeys.Reason) {
	s.t.Helper()
	if why := <-s.ended; why != want {
		s.t.Errorf("the reason is %q, want %q", why, want)
	}
}

func TestTinyFramesCountWithTheirMemory(t *testing.T) {
	withWebSocket(t, func(s *served) {
		frame := &durablekeys.SharedFrame{Data: []byte("x")}
		send := func(count int) {
			for range count {
				s.Send(frame)
			}
		}

		send(1)
		synctest.Wait() // the client does not take that one
		send(100_000)
		if used := s.budget.Used(); used.Bytes < 24*100_000 {
			s.t.Errorf("the budget is charged with %+v", used)
		}
		send(100_000)
		s.wantEnd(durablekeys.TooSlow)
	})
}

func TestASilentClientGetsAPingAndIsThenClosed(t *testing.T) {
	const ping, pong = "\x89\x00", "\x8a\x80mask"
	withWebSocket(t, func(s *served) {
		for range 3 {
			s.expect(ping)
			_, _ = io.WriteString(s.client, pong)
		}

		began := time.Now()
		s.expect(ping + "\x88\x08\x03\xe8client")
		s.wantEnd(durablekeys.ByClient)
		if took := time.Since(began); took != 2*outlet.KeepAlive {
			s.t.Errorf("it was closed after %s", took)
		}
	})
}

func TestPingsAreSentInBatches(t *testing.T) {
	const ping, pong = "\x89\x00", "\x8a\x80mask"
	withWebSocket(t, func(s *served) {
		began := time.Now()
		for _, delay := range []time.Duration{0, 7 * time.Millisecond, 130 * time.Millisecond, 249 * time.Millisecond} {
			time.Sleep(delay) //archtest:ok virtual time
			_, _ = io.WriteString(s.client, pong)

			s.expect(ping)
			if took := time.Since(began); took != outlet.KeepAlive {
				s.t.Errorf("after a pong that took %s, the next ping came %s after the last", delay, took)
			}
			began = time.Now()
		}

		s.expect("\x88\x08\x03\xe8client")
		s.wantEnd(durablekeys.ByClient)
	})
}

func TestAClientThatIgnoresItsCloseFrameIsCutOff(t *testing.T) {
	withWebSocket(t, func(s *served) {
		_, _ = io.WriteString(s.client, "\x82\x81maskx")
		s.Send(&durablekeys.SharedFrame{Data: []byte("last")})
		s.Close(durablekeys.ByProgram)
		s.Send(&durablekeys.SharedFrame{Data: []byte("late")})

		began := time.Now()
		s.expect("\x81\x04last\x88\x09\x03\xe8program")
		s.wantEnd(durablekeys.ByProgram)
		if took := time.Since(began); took != 5*time.Second {
			s.t.Errorf("it was cut off after %s", took)
		}
	})
}

func TestAFrameIsChargedOnceForAllItsReceivers(t *testing.T) {
	withWebSocket(t, func(s *served) {
		frame := &durablekeys.SharedFrame{Data: make([]byte, 200_000), Receivers: 20}
		for range 20 {
			s.Send(frame)
		}
		if used := s.budget.Used().Bytes; used < 190_000 || used > 210_000 || s.HasLeft() {
			s.t.Errorf("the budget is charged with %d bytes, and the reason is %q", used, s.Reason())
		}

		s.Send(frame) // the queue's own limit counts whole frames
		s.wantEnd(durablekeys.TooSlow)
	})
}

package resp_test

import (
	"context"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/secureport"
	"github.com/pacelinehq/paceline/keyvalue/resp"
)

func TestClientsWithoutATokenYield(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := resp.New(resp.Config{
			MaxClients: 4, Logger: slog.New(slog.DiscardHandler),
			Secure: func(l net.Listener) net.Listener {
				return secureport.Listen(l, secureport.Config{Plain: func(net.Conn) bool { return true }})
			},
			Authorize: func(_ context.Context, _ net.Conn, given string) (*fsm.Token, error) {
				if given != token {
					return nil, fsm.Errorf(fsm.Unauthorized, "", "", "the token is not known")
				}
				return &fsm.Token{Role: fsm.RoleAdmin}, nil
			},
		})
		port := pipes{make(chan net.Conn), make(chan struct{})}
		go func() { _ = s.Serve(t.Context(), port) }()

		// connect takes pairs of a command and its response.
		connect := func(dialog ...string) net.Conn {
			t.Helper()
			here, there := net.Pipe()
			port.conns <- there
			for ; len(dialog) > 0; dialog = dialog[2:] {
				if got, err := ask(here, dialog[0]+"\r\n", 1); err != nil || !strings.Contains(got, dialog[1]) {
					t.Fatalf("%s: %q, %v", dialog[0], got, err)
				}
			}
			return here
		}
		rest := func(c net.Conn) string {
			t.Helper()
			_ = c.SetReadDeadline(time.Now().Add(time.Second))
			b, err := io.ReadAll(c)
			if err != nil {
				t.Fatalf("the connection is still open: %v", err)
			}
			return string(b)
		}

		oldest := connect("AUTH "+token, "OK")
		idle := []net.Conn{connect(), connect("AUTH wrong", "WRONGPASS"), connect("AUTH "+token, "OK", "RESET", "RESET")}
		for _, c := range idle {
			connect("AUTH "+token, "OK")
			rest(c)
		}
		synctest.Wait()

		if got := rest(connect()); got != "-ERR max number of clients reached\r\n" {
			t.Errorf("a client of a full port got %q", got)
		}
		if got, err := ask(oldest, "PING\r\n", 1); !strings.Contains(got, "PONG") {
			t.Errorf("the oldest client got %q, %v", got, err)
		}
		if u := s.Connections(); u.Evicted != 3 || !u.IsFull {
			t.Errorf("%+v", u)
		}
	})
}

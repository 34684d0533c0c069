package probe_test

import (
	"context"
	"io"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/cli/machines/probe"
)

var loopback = netip.MustParseAddr("127.0.0.1")

// listen opens a TCP port on loopback.
func listen(t *testing.T) (net.Listener, int) {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	return listener, listener.Addr().(*net.TCPAddr).Port
}

func TestProbesReachEachOther(t *testing.T) {
	t.Parallel()
	listener, number := listen(t)
	_ = listener.Close()

	// The context has no deadline, so the probe ends only if it has both reached its ports and been reached.
	ports := []probe.Port{{Protocol: "tcp", Number: number}, {Protocol: "udp", Number: number}}
	failed, err := probe.Run(t.Context(), loopback.String(), probe.Request{
		Session: "s", Address: loopback, Listen: ports, Callers: 1,
		Dial: []probe.Endpoint{{Address: loopback, Port: ports[0]}, {Address: loopback, Port: ports[1]}},
	})
	if err != nil || len(failed) > 0 {
		t.Errorf("got %v, %v", failed, err)
	}
}

func TestAnotherProgramDoesNotCount(t *testing.T) {
	t.Parallel()
	listener, number := listen(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	// The second connection shows that the reply to the first was not accepted.
	go func() {
		defer cancel()
		for range 2 {
			if conn, err := listener.Accept(); err == nil {
				_, _ = io.WriteString(conn, "another-session 127.0.0.1")
				_ = conn.Close()
			}
		}
	}()

	dial := []probe.Endpoint{{Address: loopback, Port: probe.Port{Protocol: "tcp", Number: number}}}
	failed, err := probe.Run(ctx, loopback.String(), probe.Request{Session: "s", Address: loopback, Dial: dial})
	if err != nil || !slices.Equal(failed, dial) {
		t.Errorf("got %v, %v", failed, err)
	}
}

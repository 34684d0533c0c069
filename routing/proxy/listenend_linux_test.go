package proxy_test

import (
	"context"
	"net"
	"net/http"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// vanish makes a client's socket drop all packets, as when its machine has lost its network.
func vanish(t *testing.T, c net.Conn) {
	raw, err := c.(*net.TCPConn).SyscallConn()
	must(t, err)

	dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	must(t, raw.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll)
	}))
	must(t, err)
}

func TestAVanishedClientsEventStreamIsClosed(t *testing.T) {
	for _, rt := range roundTrippers {
		t.Run(rt.name, func(t *testing.T) {
			t.Parallel()
			opts := []option{withTiming(func(p *proxy.Proxy) { p.VanishedAfter(time.Second) })}
			if rt.scheme == "https" {
				opts = append(opts, withTLS(t))
			}
			f := newListenFleet(t, fsm.Service{}, opts...)

			c := dial(t, f.addr).Conn
			must(t, c.SetDeadline(time.Time{})) // the client itself must not end the connection
			transport := rt.transport()
			transport.DialContext = func(context.Context, string, string) (net.Conn, error) { return c, nil }
			r, _ := http.NewRequestWithContext(t.Context(), "GET", rt.scheme+"://"+f.addr+"/lots/a", nil)
			r.Header.Set("Accept", "text/event-stream")
			response, err := transport.RoundTrip(r)
			must(t, err)
			defer response.Body.Close()

			l := <-f.opened
			vanish(t, c)
			l.send("anybody?", false)
			eventually(t, "the listener has ended", func() bool { return len(l.ended) > 0 })
			if why := <-l.ended; why != durablekeys.ByClient {
				t.Errorf("the reason is %q", why)
			}
		})
	}
}

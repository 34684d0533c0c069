package peer_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
)

// busyNode connects at once, and begins each handshake after three seconds.
type busyNode struct {
	peer.TCP
	port  *peer.Port
	dials *atomic.Int32
}

func (n busyNode) Dial(context.Context, string) (net.Conn, error) {
	n.dials.Add(1)
	near, far := net.Pipe()
	time.AfterFunc(3*time.Second, func() { n.port.Accept(far) })
	return near, nil
}

func TestImpatientCallsShareASlowHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := peer.New(peer.Config{Name: "b", Members: &book{name: "b"}})
		defer b.Close()
		b.Handle("ping", func(context.Context, []byte) ([]byte, error) { return nil, nil })
		b.Open()

		network := busyNode{port: b, dials: &atomic.Int32{}}
		a := peer.New(peer.Config{Name: "a", Members: &book{name: "a", addrs: map[string]string{"b": "pipe"}}, Network: network, Silence: time.Second})
		defer a.Close()

		err := peer.ErrNotSent
		for tries := 0; tries < 10 && errors.Is(err, peer.ErrNotSent); tries++ {
			ctx, cancel := context.WithTimeout(t.Context(), 700*time.Millisecond)
			_, err = a.Call(ctx, "b", peer.Core, "ping", nil)
			cancel()
		}
		if err != nil || network.dials.Load() != 1 {
			t.Errorf("after %d dials: %v", network.dials.Load(), err)
		}
	})
}

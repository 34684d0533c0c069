package peer_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
)

// movingNode is an address book and a network with one node. Its old address connects, but never responds.
type movingNode struct {
	*book
	peer.TCP
	port     *peer.Port
	hasMoved atomic.Bool
}

func (n *movingNode) Addr(string) (string, bool) {
	if n.hasMoved.Load() {
		return "new", true
	}
	return "old", true
}

func (n *movingNode) Dial(_ context.Context, addr string) (net.Conn, error) {
	near, far := net.Pipe()
	if addr == "new" {
		go n.port.Accept(far)
	}
	return near, nil
}

func TestADialToAnOldAddressDoesNotBlockTheLane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := peer.New(peer.Config{Name: "b", Members: &book{name: "b"}})
		defer b.Close()
		b.Handle("ping", func(context.Context, []byte) ([]byte, error) { return nil, nil })
		b.Open()

		node := &movingNode{book: &book{name: "a"}, port: b}
		a := peer.New(peer.Config{Name: "a", Members: node, Network: node, Silence: time.Second})
		defer a.Close()

		ping := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			_, err := a.Call(ctx, "b", peer.Core, "ping", nil)
			return err
		}
		if ping() == nil {
			t.Fatal("the old address responds")
		}

		node.hasMoved.Store(true)
		must(t, ping())
	})
}

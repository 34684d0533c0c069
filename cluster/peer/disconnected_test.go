package peer_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/cluster/peer"
)

func TestDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := func() *peer.Port {
			b := peer.New(peer.Config{Name: "b", Members: &book{name: "b"}})
			b.Handle("ping", func(context.Context, []byte) ([]byte, error) { return nil, nil })
			b.Open()
			return b
		}
		network := &pipeTo{port: start()}
		a := peer.New(peer.Config{Name: "a", Members: &book{name: "a", addrs: map[string]string{"b": "pipe"}}, Network: network})
		defer a.Close()

		call := func(lane peer.Lane) {
			_, err := a.Call(t.Context(), "b", lane, "ping", nil)
			must(t, err)
		}
		expect := func(when string, want bool) {
			synctest.Wait()
			if got := a.Disconnected("b"); got != want {
				t.Errorf("%s: disconnected: %t, want %t", when, got, want)
			}
		}

		expect("before any call", false)
		call(peer.Core)
		call(peer.Data)
		expect("after calls", false)

		network.port.Close()
		expect("after the node has stopped", true)

		network.port = start()
		defer network.port.Close()
		call(peer.Data)
		expect("with one lane dialled again", false)
	})
}

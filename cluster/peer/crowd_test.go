package peer_test

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
)

// frozenNodes accept connections, note when the first byte of each comes, and never respond.
type frozenNodes struct {
	peer.TCP
	begun chan time.Time
}

func (n frozenNodes) Dial(context.Context, string) (net.Conn, error) {
	near, far := net.Pipe()
	go func() {
		if _, err := far.Read(make([]byte, 1)); err == nil {
			n.begun <- time.Now()
		}
	}()
	return near, nil
}

// The times in these tests are virtual.
func TestHandshakesWithMinorNodesTakeTurns(t *testing.T) {
	for areMinor, want := range map[bool]string{false: "[0s 0s 0s 0s 0s]", true: "[0s 0s 500ms 500ms 1s]"} {
		synctest.Test(t, func(t *testing.T) {
			members := &book{name: "a", addrs: map[string]string{"b": "b", "c": "c", "d": "d", "e": "e", "f": "f"}}
			network := frozenNodes{begun: make(chan time.Time, len(members.addrs))}
			a := peer.New(peer.Config{Name: "a", Members: members, Network: network, Minors: peer.MinorsFunc(func(string) bool { return areMinor })})
			defer a.Close()

			begin := time.Now()
			var calls sync.WaitGroup
			for node := range members.addrs {
				calls.Go(func() { _, _ = a.Call(t.Context(), node, peer.Data, "ping", nil) })
			}
			calls.Wait()

			var got []time.Duration
			for range len(network.begun) {
				got = append(got, (<-network.begun).Sub(begin))
			}
			if fmt.Sprint(got) != want {
				t.Errorf("minor: %t: handshakes began after %v, want %s", areMinor, got, want)
			}
		})
	}
}

func TestStreamsOfMinorNodesMayBeSilentForLonger(t *testing.T) {
	for name, tt := range map[string]struct {
		minor      string
		silent     time.Duration
		wantClosed bool
	}{
		"neither is minor":    {"", 2 * time.Second, true},
		"the caller is minor": {"a", 4 * time.Second, false},
		"the other is minor":  {"b", 4 * time.Second, false},
		"it stays silent":     {"b", 6 * time.Second, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := peer.New(peer.Config{Name: "b", Members: &book{name: "b"}})
			defer b.Close()
			released := make(chan struct{})
			defer close(released)
			b.Handle("slow", func(context.Context, []byte) ([]byte, error) {
				<-released
				return nil, nil
			})
			b.Open()

			a := peer.New(peer.Config{
				Name: "a", Members: &book{name: "a", addrs: map[string]string{"b": "pipe"}}, Network: pipeTo{port: b},
				Silence: time.Second, Minors: peer.MinorsFunc(func(node string) bool { return node == tt.minor }),
			})
			defer a.Close()

			ctx, cancel := context.WithTimeout(t.Context(), tt.silent)
			defer cancel()
			if _, err := a.Call(ctx, "b", peer.Core, "slow", nil); err == nil || a.Disconnected("b") != tt.wantClosed {
				t.Errorf("%s: %v; closed: %t", name, err, a.Disconnected("b"))
			}
		})
	}
}

package peer_test

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
)

// pipeTo is a network in memory, on which every address leads to one port.
type pipeTo struct {
	peer.TCP
	port *peer.Port
}

func (n pipeTo) Dial(context.Context, string) (net.Conn, error) {
	near, far := net.Pipe()
	n.port.Accept(far)
	return near, nil
}

// A call that gives up closes its stream, and fails the other calls on it, only if the node has had time to respond.
func TestAnIdleStreamIsNotSilent(t *testing.T) {
	const silence = 2 * time.Second

	for name, tt := range map[string]struct {
		idle, patience time.Duration
		wantClosed     bool
	}{
		"idle, and a call gives up at once": {time.Minute, time.Millisecond, false},
		"idle, and a call times out":        {time.Minute, silence, true},
		"in use, and a call gives up":       {0, silence * 3 / 4, false},
		"in use, and then silent":           {0, silence + time.Millisecond, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				released := make(chan struct{})
				b := peer.New(peer.Config{Name: "b", Members: &book{name: "b"}})
				defer b.Close()
				b.Handle("quick", func(context.Context, []byte) ([]byte, error) { return nil, nil })
				b.Handle("slow", func(context.Context, []byte) ([]byte, error) {
					<-released
					return nil, nil
				})
				b.Open()

				members := &book{name: "a", addrs: map[string]string{"b": "pipe"}}
				a := peer.New(peer.Config{Name: "a", Members: members, Network: pipeTo{port: b}, Silence: silence})
				defer a.Close()
				call := func(method string, patience time.Duration) error {
					ctx, cancel := context.WithTimeout(t.Context(), patience)
					defer cancel()
					_, err := a.Call(ctx, "b", peer.Core, method, nil)
					return err
				}

				must(t, call("quick", time.Hour))
				<-time.After(tt.idle) // in virtual time
				other := make(chan error)
				go func() { other <- call("slow", time.Hour) }()
				if err := call("slow", tt.patience); err == nil {
					t.Error("the impatient call got a reply")
				}

				synctest.Wait()
				close(released)
				if err := <-other; (err != nil) != tt.wantClosed {
					t.Errorf("the other call returned %v; want a closed stream: %t", err, tt.wantClosed)
				}
			})
		})
	}
}

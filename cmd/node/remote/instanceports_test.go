package remote_test

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// failedOnce is a proxy with so many failed attempts at web-1.
type failedOnce uint64

func (n failedOnce) Failures(visit func(string, uint64, uint64, bool)) {
	visit("web-1", uint64(n), 0, false)
}

// overloaded is a proxy at which web-1 keeps failing some attempts, and responding to others.
type overloaded struct{ steps uint64 }

func (o *overloaded) Failures(visit func(string, uint64, uint64, bool)) {
	o.steps++
	visit("web-1", o.steps, o.steps, false)
}

func dialerWith(dials *atomic.Int32, err error) remote.Dialer {
	return func(context.Context, string) (net.Conn, error) {
		dials.Add(1)
		c, _ := net.Pipe()
		return c, err
	}
}

func TestBlockedInstancePorts(t *testing.T) {
	for name, tt := range map[string]struct {
		failures      remote.FailureSource
		health        fsm.Health
		fromHere, own error
		wantDials     int32
		wantBlocked   bool
	}{
		"a firewall":                      {failedOnce(1), fsm.Healthy, syscall.ETIMEDOUT, nil, 12, true},
		"it responds now and then":        {&overloaded{}, fsm.Healthy, syscall.ETIMEDOUT, nil, 12, false},
		"no request has failed":           {failedOnce(0), fsm.Healthy, syscall.ETIMEDOUT, nil, 0, false},
		"the program has failed one":      {failedOnce(1), fsm.Healthy, nil, nil, 1, false},
		"it accepts no connection":        {failedOnce(1), fsm.Healthy, syscall.ECONNREFUSED, syscall.ECONNREFUSED, 1, false},
		"this node is out of ports":       {failedOnce(1), fsm.Healthy, syscall.EADDRNOTAVAIL, nil, 1, false},
		"its own node calls it unhealthy": {failedOnce(1), fsm.Unhealthy, syscall.ETIMEDOUT, nil, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fsmtest.New()
				c.Node(fsm.Node{Name: "n2"})
				c.Group("web", nil)
				c.Run("web", "web-1", "n2", "192.0.2.2:20001", tt.health)
				w := &wire{state: c.State(), handlers: map[string]remote.Handler{}}

				var dials, ownDials atomic.Int32
				remote.NewInstancePorts("n2", w, dialerWith(&ownDials, tt.own)).Serve()
				ports := remote.NewInstancePorts("n1", w, dialerWith(&dials, tt.fromHere))

				ctx, cancel := context.WithTimeout(t.Context(), 6*diagnosis.Step+time.Second)
				defer cancel()
				ports.Run(ctx, tt.failures)

				got := ports.Blocked()
				want := diagnosis.BrokenLink{To: "n2", Addr: "192.0.2.2:20001", Fault: diagnosis.InstancePortBlocked, Since: noon}
				if (len(got) == 1 && got[0] == want) != tt.wantBlocked || dials.Load() != tt.wantDials {
					t.Errorf("blocked: %+v, after %d dials", got, dials.Load())
				}
				if tt.wantBlocked && w.calls[0] != "connect web-1 -> true" {
					t.Errorf("the wire format has changed: %s", w.calls[0])
				}
			})
		})
	}
}

package proxy

import (
	"errors"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// errOtherPort is the failure of a port that is not the instance's main one. It says nothing about the instance's health.
var errOtherPort = errors.New("the instance does not take connections on the listener's target port")

// connectTCP is [picker.connectTo] for a connection of a TCP listener, which may lead to another port of the instance.
func (k *picker) connectTCP(now time.Duration) (*upConn, error) {
	t, e, u := k.t, k.p.env, k.up
	own := slices.IndexFunc(t.spec.Listeners, func(l fsm.Listener) bool { return l.Port == k.at.port })
	if own < 0 || t.spec.Listeners[own].TargetPort == 0 {
		return k.connectTo(u, now, reuseNone)
	}

	ctx, cancel := k.untilShed()
	defer cancel()
	if address := t.addressOf(e.cfg.Cluster.State(), u, t.spec.Listeners[own].TargetPort); address != "" {
		if c, err := u.connectAt(ctx, e.clock, address, t.spec.Timeouts.Connect.Std()); err == nil {
			return c, nil
		}
	}
	t.release(u.instance, e.clock.Now(), unknownLatency)
	return nil, errOtherPort
}

// addressOf returns where a port of an instance is, or "". It never leads to the main port of a site, whose password
// and redirects plain TCP would bypass.
func (t *target) addressOf(s *fsm.State, u *upstream, port int) string {
	i, exists := s.Instances.Get(u.id)
	if !exists {
		return ""
	}

	address := i.AddressOf(port)
	isSite := slices.ContainsFunc(t.spec.Listeners, func(l fsm.Listener) bool { return l.Protocol == fsm.ProtocolHTTP })
	if isSite && address == i.Address {
		return ""
	}
	return address
}

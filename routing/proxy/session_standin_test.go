package proxy_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/routing/session"
)

// The stand-in depends only on the session and the instances, so every proxy finds the same one.
func TestASessionHasOneStandIn(t *testing.T) {
	isGone := func(c *rawConn) { c.head(); c.say(unavailable) }
	for name, c := range map[string]struct {
		isProvisional bool
		health        fsm.ServiceHealth
		standIns      []string
	}{
		"before and after the ejection": {false, fsm.ServiceHealth{EjectFor: fsm.Duration(time.Minute)}, []string{"b", "c", "d"}},
		"without an ejection":           {false, fsm.ServiceHealth{MaxEjectedPercent: new(int)}, []string{"b", "c", "d"}},
		"without a quorum":              {true, fsm.ServiceHealth{MaxEjectedPercent: new(int)}, []string{"b", "c", "d"}},
		"when another instance fails":   {false, fsm.ServiceHealth{MaxEjectedPercent: new(int)}, []string{"b", "c"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newSessionFleet(t, fsm.Service{Stickiness: sticky, Health: c.health, Retry: fsm.Retry{Attempts: 3, BudgetPercent: 100}})
			for _, id := range c.standIns {
				f.script(id, named(id))
			}
			if len(c.standIns) < 3 {
				f.script("d", isGone)
			}
			f.instance("e", refusing(t))
			f.lost.Store(c.isProvisional)

			for n := range 8 {
				own := session.Ticket{
					Session: [16]byte{byte(n)}, Instance: session.InstanceTag("e"), Incarnation: 1,
					Expires: uint32(time.Now().Unix()) + 1800, Provisional: c.isProvisional,
				}
				cookie := seal(t, "web", firstKey, func(*session.Ticket) {}, own)
				for range 2 {
					f.served(cookie, 200, affinity.Rendezvous(own.Session, c.standIns, strings.Clone))
				}
			}
		})
	}
}

func TestAnAvoidedInstanceKeepsItsSessionsAndGetsNoOthers(t *testing.T) {
	for name, prepare := range map[string]func(*fleet){
		"placed by the cluster": func(*fleet) {},
		"during a flood":        func(f *fleet) { f.p.UseUpCommits() },
		"without a quorum":      func(f *fleet) { f.lost.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newStickyFleet(t, sticky)
			slow, cookie := f.first()
			f.Must(fsm.AvoidInstances{Term: f.State().Term(), Begin: []string{slow}})
			f.sync()
			prepare(f)

			for range 30 {
				if at, _ := f.first(); at == slow {
					t.Fatalf("a new session was placed on %s", at)
				}
			}
			f.stays(cookie, slow)
		})
	}
}

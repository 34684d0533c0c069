package proxy_test

import (
	"maps"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// A failed request has exactly one cause.
func TestCauses(t *testing.T) {
	const short = fsm.Duration(20 * time.Millisecond)
	for cause, tt := range map[string]struct {
		timeouts fsm.Timeouts
		prepare  func(f *fleet)
	}{
		"instance_5xx":  {prepare: func(f *fleet) { f.script("i1", answers("HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\n\r\n")) }},
		"broken":        {prepare: func(f *fleet) { f.script("i1", func(c *rawConn) { c.head() }) }},
		"timeout":       {fsm.Timeouts{Request: short}, func(f *fleet) { f.script("i1", func(c *rawConn) { c.head(); c.head() }) }},
		"no_connection": {fsm.Timeouts{Queue: short}, func(f *fleet) { f.instance("i1", refusing(t)) }},
		"no_instance":   {fsm.Timeouts{Queue: short}, func(*fleet) {}},
	} {
		t.Run(cause, func(t *testing.T) {
			f := newFleet(t, fsm.Service{Timeouts: tt.timeouts, Retry: fsm.Retry{Attempts: 1}})
			tt.prepare(f)
			f.ask(get)
			total := func() (service proxy.Count) {
				f.p.Counts(func(_, instance string, c proxy.Count) {
					if instance == "" {
						service = c
					}
				})
				return service
			}
			eventually(t, "it is counted", func() bool { return total().Errors == 1 })
			got := map[string]uint64{}
			for c, n := range total().Failures {
				if n > 0 {
					got[proxy.Cause(c).String()] = n
				}
			}
			if !maps.Equal(got, map[string]uint64{cause: 1}) {
				t.Errorf("counted %v", got)
			}
		})
	}
}

package diagnosis

import (
	"net/netip"
	"time"

	"github.com/pacelinehq/paceline/internal/text/format"
)

// turnsExposed reports the instances with turns that were started before the feature level at which they listen on loopback.
func turnsExposed(d *diagnosis) {
	for _, g := range d.groups {
		exposed := 0
		for _, i := range g.instances {
			address, err := netip.ParseAddrPort(i.Address)
			isLoopback := err == nil && address.Addr().IsLoopback()
			if _, isRouted := i.Endpoint(); isRouted && !isLoopback && d.State.IsReachedThroughNode(i) {
				exposed++
			}
		}

		if exposed > 0 {
			hint := "make sure that a process listens on $PACELINE_ADDRESS, and not on 0.0.0.0; then: paceline group restart " + g.Name
			d.report(g.Name, time.Time{}, hint,
				"group %s has %s with turns that other machines can reach", g.Name, format.Count(exposed, "instance"))
		}
	}
}

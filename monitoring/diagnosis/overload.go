package diagnosis

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// overloadMaxAge is the least time for which a group counts as overloaded after an evaluation has found that.
const overloadMaxAge = 30 * time.Second

// overloadOf returns the autoscaler's record of a group's overload, with the outcome of its trials; zero unless it lasts.
func (d *diagnosis) overloadOf(g *group) fsm.Overload {
	m, ok := d.State.Memories.Get(g.Name)
	if !ok || g.Deleting {
		return fsm.Overload{}
	}
	return m.Last.RecentOverload(d.Now, overloadMaxAge)
}

func trialUndone(d *diagnosis) {
	for _, g := range d.groups {
		if o := d.overloadOf(g); o.Failures > 0 {
			d.reportTrouble(trouble{group: g, since: time.Unix(o.Since, 0), hasQueue: true}, "",
				"group %s is overloaded, but more instances did not raise its throughput: %s undone", g.Name, format.Count(o.Failures, "trial"))
		}
	}
}

package diagnosis

import (
	"cmp"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/monitoring/diagnosis/shortfall"
)

// overloadMaxAge is how long after its last overloaded evaluation a group still counts as overloaded.
const overloadMaxAge = 30 * time.Second

// uselessTrials returns a group's overload if it lasts, and its last finished trial was undone.
func (d *diagnosis) uselessTrials(g *group) (o fsm.Overload, found bool) {
	m, ok := d.State.Memories.Get(g.Name)
	if !ok || g.Deleting {
		return o, false
	}

	o = m.Last.Overload
	return o, o.Failures > 0 && d.Now.Sub(time.Unix(o.LastAt, 0)) <= overloadMaxAge
}

func (d *diagnosis) overloadHint(g *group) string {
	if held, _ := d.shortfallOf(g); held.IsPinned {
		return held.Remedy
	}
	if _, found := d.uselessTrials(g); found {
		return shortfall.SlowDependencyRemedy(g.Name)
	}
	return cmp.Or(shortfall.GrowthRemedy(d.State, g.Group, d.Now), "add instances, or see what limits the size: paceline group why "+g.Name)
}

func trialUndone(d *diagnosis) {
	for _, g := range d.groups {
		if o, found := d.uselessTrials(g); found {
			d.report(g.Name, time.Unix(o.Since, 0).UTC(), d.overloadHint(g),
				"group %s is overloaded, but more instances did not raise its throughput: %s undone", g.Name, format.Count(o.Failures, "trial"))
		}
	}
}

package diagnosis

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// growthUseless reports a group whose added instances did not lower the metric that they were added for.
func growthUseless(d *diagnosis) {
	for _, g := range d.groups {
		b := d.State.BasisOf(g.Group)
		for _, p := range b.Policies {
			growth := b.Memory.Last.Finding(p.Name).Growth
			if g.Deleting || growth.Failures == 0 {
				continue
			}

			d.report(g.Name, time.Unix(growth.Base.At, 0).UTC(),
				"raise the policy's target or threshold above what an idle instance has, or scale on another metric; see: paceline group why "+g.Name,
				"growth does not help group %s: more than %s did not lower %s, so policy %s has stopped adding instances",
				g.Name, format.Count(growth.Base.Serving, "instance"), p.Metric, p.Name)
			break
		}
	}
}

// groupAtMax reports a group that its maximum size keeps from following its load.
func groupAtMax(d *diagnosis) {
	for _, g := range d.groups {
		policy := d.policyAboveMax(g)
		if policy == "" {
			continue
		}

		if since, hasLasted := d.lasted(aboveMax, g.Name, usualPeak); hasLasted {
			d.report(g.Name, since, "raise its --max; to see how many instances it needs: paceline group why "+g.Name,
				"group %s is at its maximum of %s: the metric of policy %s stays above its target", g.Name, format.Count(g.MaxSize, "instance"), policy)
		}
	}
}

// policyAboveMax names the target or predictive policy whose present load, without any headroom, is more than the group's
// maximum size carries. It is "" if there is none.
func (d *diagnosis) policyAboveMax(g *group) string {
	m, isEvaluated := d.State.Memories.Get(g.Name)
	if !isEvaluated || g.Deleting || g.Closed() || d.Now.Sub(m.Last.At) > overloadMaxAge {
		return ""
	}

	e := &m.Last
	isLimited := e.To == g.MaxSize && slices.ContainsFunc(e.Clamps, func(c fsm.Clamp) bool { return c.Limit == "maxSize" })
	p, exists := d.State.Policies.Get(g.Name + "/" + e.Winner)
	if !isLimited || !exists || !p.TracksLoad() {
		return ""
	}

	r, ok := e.Reading(p.Metric)
	if !ok || r.Total <= p.Target*max(e.Weight, 1)*float64(g.MaxSize) {
		return ""
	}
	return p.Name
}

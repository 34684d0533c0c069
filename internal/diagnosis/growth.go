package diagnosis

import (
	"time"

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

package diagnosis

import (
	"time"

	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/monitoring/diagnosis/shortfall"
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

			d.report(g.Name, time.Unix(growth.Base.At, 0).UTC(), shortfall.UselessGrowthRemedy(p),
				"growth does not help group %s: more than %s did not lower %s, so policy %s has stopped adding instances",
				g.Name, format.Count(growth.Base.Serving, "instance"), p.Metric, p.Name)
			break
		}
	}
}

// groupAtMax reports a group that a limit keeps below its need. Its code is named after the most common limit.
func groupAtMax(d *diagnosis) {
	for _, g := range d.groups {
		held, isHeld := d.shortfallOf(g)
		if !isHeld || held.IsPinned {
			continue
		}

		if g.verdict.place != "" && !g.verdict.helps {
			held.Remedy = g.verdict.hint
		}
		if since, hasLasted := d.lasted(belowNeed, g.Name, usualPeak); hasLasted {
			d.report(g.Name, since, held.Remedy, "group %s is held at %s, but %s: %s", g.Name, format.Count(g.Desired, "instance"), held.Need, held.Limits)
		}
	}
}

// shardLimit reports a group whose load more instances could not take, because only a shard's owner gets its requests.
func shardLimit(d *diagnosis) { d.reportPinnedLoad(false) }

// stickyLoad reports a group whose sticky sessions keep its load away from idle instances.
func stickyLoad(d *diagnosis) { d.reportPinnedLoad(true) }

func (d *diagnosis) reportPinnedLoad(ofSessions bool) {
	for _, g := range d.groups {
		held, _ := d.shortfallOf(g)
		if !held.IsPinned || held.IsOfSessions != ofSessions {
			continue
		}

		detail := held.Limits
		if held.Need != "" {
			detail += "; " + held.Need
		}
		if since, hasLasted := d.lasted(loadPinned, g.Name, usualPeak); hasLasted {
			d.report(g.Name, since, held.Remedy, "more instances cannot help group %s: %s", g.Name, detail)
		}
	}
}

// groupFlapping reports a group that keeps growing and shrinking under a steady load.
func groupFlapping(d *diagnosis) {
	for _, g := range d.groups {
		f, isFlapping := d.History.sizes[g.Name].Flapping(d.State, g.Name)
		if !isFlapping {
			continue
		}

		cause := "policy " + f.Shrinker.Name + " removes the instances that policy " + f.Grower.Name + " adds"
		if f.Grower == f.Shrinker {
			cause = "policy " + f.Grower.Name + " undoes its own changes"
		}
		d.report(g.Name, f.Since, f.Remedy(), "group %s keeps growing and shrinking between %d and %d instances under a steady load: %s",
			g.Name, f.Least, f.Most, cause)
	}
}

// shortfallOf returns what holds a group below its need, if anything does.
func (d *diagnosis) shortfallOf(g *group) (held shortfall.Shortfall, isHeld bool) {
	if g.shortfall == nil {
		held, _ = shortfall.Of(d.State, g.Group, d.Now)
		g.shortfall = &held
	}
	return *g.shortfall, g.shortfall.Limits != ""
}

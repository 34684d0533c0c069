package diagnosis

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/scaling/instance/serving"
)

const groupNotServing = "group_not_serving"

// failsTrafficCheck reports whether a routed group has healthy instances, and all of them fail their traffic check.
func (d *diagnosis) failsTrafficCheck(g *group) bool {
	if g.Service == nil || g.Deleting || d.State.Maintenances.Has(g.Name) {
		return false
	}

	couldServe := func(i *fsm.Instance) bool { return i.Serves() && !i.Loading && d.isReachable(i) }
	return slices.ContainsFunc(g.instances, couldServe) && !slices.ContainsFunc(g.instances, (*fsm.Instance).GetsTraffic)
}

// groupsNotServing reports a group that fails its traffic check, if requests wait for it or it has served before. Any
// other such group is a standby, or is still warming up.
func groupsNotServing(d *diagnosis) {
	hasServed := func(i *fsm.Instance) bool { return serving.HasServed(d.State, i) }
	for _, g := range d.groups {
		if !d.failsTrafficCheck(g) {
			continue
		}
		if d.Cluster.Leader == "" || d.Age > staleAfter { // the results of checks travel through Raft
			d.markUnknown(g.Name)
			continue
		}

		since, hasLasted := d.lasted(unserving, g.Name, usualLaunch)
		if !hasLasted {
			continue
		}

		isAwaited := d.isAwaited(g, since)
		hasStopped := slices.ContainsFunc(g.instances, hasServed) && !serving.IsStandby(d.State, g.Group)
		if !isAwaited && hasStopped {
			_, hasLasted = d.lasted(unserving, g.Name, usualWarmUp)
		}

		if isAwaited || (hasStopped && hasLasted) {
			hint := "check the path and port of its trafficCheck; the log of an instance's node has the reason why the check fails; " +
				"if a deploy has caused this: paceline group rollback " + g.Name
			d.report(g.Name, since, hint,
				"group %s has no instance that passes its traffic check: the proxies send nothing to its %s", g.Name, format.Count(g.healthy, "healthy instance"))
		}
	}
}

// isAwaited reports whether a request has recently waited for an instance of a group, or has found none.
func (d *diagnosis) isAwaited(g *group, since time.Time) bool {
	from := latest(since, d.Now.Add(-recentWindow))
	for end, f := range d.trafficOf(g) {
		if time.Unix(end, 0).After(from) && f.Waiting+f.Causes["no_instance"] > 0 {
			return true
		}
	}
	return false
}

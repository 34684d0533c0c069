package diagnosis

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// Slowness is only a warning: nothing is rolled back, replaced or kept because of it.
const (
	requestsSlow = "requests_slow"
	nodeSlow     = "node_slow"
)

func requestsAreSlow(d *diagnosis) {
	isAvoided := func(i *fsm.Instance) bool { return i.IsAvoided(d.Now) }
	for _, g := range d.groups {
		lacksPast := successes(d.trafficOf(g).sumSince(time.Time{})) >= minTimed && d.usualOf(g.Name).Requests == 0
		switch {
		case g.slow.steps > 0:
			d.reportTrouble(trouble{group: g, since: g.slow.since}, "see whether its instances are still slow: "+whyCommand(g), "group %s responds slowly: its requests %s", g.Name, g.slow)
		case len(g.slowOnes) > 0:
			d.reportTrouble(trouble{group: g, since: g.slowOnes[0].run.since}, "", "group %s has %s", g.Name, format.Count(len(g.slowOnes), "slow instance"))
		case lacksPast || slices.ContainsFunc(g.instances, isAvoided): // an avoided instance may have too few responses to be judged
			d.markUnknown(g.Name)
		}
	}
}

// nodesAreSlow reports the nodes on which instances of two groups are slow without more load.
func nodesAreSlow(d *diagnosis) {
	for n := range d.reportingNodes {
		var groups []string
		var since time.Time
		for _, g := range d.groups {
			if k := slices.IndexFunc(g.slowOnes, func(i slowInstance) bool { return i.Node == n.name && !i.hasMoreLoad() }); k >= 0 && g.runsBeside(n.name) {
				groups, since = append(groups, g.Name), earliest(since, g.slowOnes[k].run.since)
			}
		}

		if len(groups) >= 2 {
			d.report(n.name, since.UTC(), slowNodeHint(n.name), "node %s is slow: its instances of the groups %s take far longer than their peers%s",
				n.name, listNames(groups), d.launchBefore(n.name, since, groups))
		}
	}
}

// launchBefore names an instance of a group that is not slow, which began on a node just before a time, and still runs. It ends a sentence, or is "".
func (d *diagnosis) launchBefore(node string, since time.Time, slow []string) string {
	for _, i := range d.State.Instances.All() {
		if lead := since.Sub(i.LaunchedAt); i.Node == node && i.State.Active() && lead > -Step && lead < recentWindow && !slices.Contains(slow, i.Group) {
			return "; instance " + i.ID + " of group " + i.Group + " started there just before"
		}
	}
	return ""
}

func slowNodeHint(node string) string {
	return "check the machine and its network, and what runs there: paceline instance list --node " + node + " -o wide; to move its work away: paceline node drain " + node
}

package diagnosis

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// The findings about a set carry the name of its first member, which stays the same while the roles change.

// checkedSet is a set in which an instance has a traffic check.
type checkedSet struct {
	first *group
	// instances are those of all members, also the ended ones.
	instances []*fsm.Instance
}

func (d *diagnosis) checkedSets() (sets []checkedSet) {
	for _, g := range d.groups {
		members := d.State.SetMembers(g.Project, g.Set)
		if len(members) == 0 || members[0].Name != g.Name {
			continue
		}

		set := checkedSet{first: g}
		for _, member := range members {
			set.instances = append(set.instances, d.groupNamed[member.Name].instances...)
		}

		if slices.ContainsFunc(set.instances, func(i *fsm.Instance) bool { return i.Traffic != "" }) {
			sets = append(sets, set)
		}
	}
	return sets
}

// setsToJudge returns no set while the state is old: the results of checks travel through Raft.
func (d *diagnosis) setsToJudge() []checkedSet {
	sets := d.checkedSets()
	if d.Cluster.Leader != "" && d.Age <= staleAfter {
		return sets
	}

	for _, set := range sets {
		d.markUnknown(set.first.Name)
	}
	return nil
}

// isReachable reports whether an instance's node could have withdrawn its results.
func (d *diagnosis) isReachable(i *fsm.Instance) bool {
	n := d.nodeNamed[i.Node]
	return n != nil && !n.isDown() && !n.isUnreachable()
}

// setServesTwice reports reachable members that all claim to serve. Paceline elects nothing, so only a user can end that.
func setServesTwice(d *diagnosis) {
	for _, set := range d.setsToJudge() {
		var claims []*fsm.Instance
		for _, i := range set.byClaim() {
			if i.Traffic == fsm.CheckPassing && d.isReachable(i) {
				claims = append(claims, i)
			}
		}
		if len(claims) < 2 {
			continue
		}

		since := claims[1].TrafficSince
		if d.Now.Sub(since) < usualHandover {
			continue
		}

		var names []string
		for _, i := range claims {
			names = append(names, i.Group)
		}
		d.report(set.first.Name, since, "only one member should pass, so check the program's own election and the path of its trafficCheck; see: paceline logs "+names[0],
			"set %s of project %s has %d members that claim to serve: %s pass their traffic check, and the name leads to the last that began",
			set.first.Set, set.first.Project, len(claims), listNames(names))
	}
}

// byClaim returns the set's instances, sorted by when they last began to pass their traffic check.
func (set checkedSet) byClaim() []*fsm.Instance {
	return slices.SortedStableFunc(slices.Values(set.instances), func(a, b *fsm.Instance) int { return a.TrafficSince.Compare(b.TrafficSince) })
}

// withNewClaims adds the claims that a series lacks. It uses their log times, so a node that replays old ones reports nothing.
// It leaves out instances that have never withdrawn a claim, or frequent deploys would count.
func (set checkedSet) withNewClaims(claims Recurrence) Recurrence {
	for _, i := range set.byClaim() {
		if !i.TrafficFailedAt.IsZero() && i.TrafficSince.After(claims.last()) {
			claims = claims.with(i.TrafficSince, frequentClaims)
		}
	}
	return claims
}

// setFlapping reports frequent claims to serve a set. It counts claims and not moves of the name, because the repeated
// claims of a standby move nothing.
func setFlapping(d *diagnosis) {
	for _, set := range d.setsToJudge() {
		claims := set.withNewClaims(d.History.claims[set.first.Name])
		count, isFrequent := claims.frequent(d.Now, frequentClaims)
		if !isFrequent {
			continue
		}

		g, last := set.first, set.byClaim()[len(set.instances)-1].Group
		d.report(g.Name, claims.Since, "each move of the set's name resets its connections, so check the program's own election and its trafficCheck; see: paceline logs "+last,
			"set %s of project %s has a traffic check that flaps: it began to pass at least %d times within 5 minutes, last in member %s", g.Set, g.Project, count, last)
	}
}

// setNotServing reports a set whose name leads nowhere although it has healthy members. Other rules report a lack of those.
func setNotServing(d *diagnosis) {
	hasServed := func(i *fsm.Instance) bool { return !i.TrafficSince.IsZero() }
	for _, set := range d.setsToJudge() {
		if !d.isLeaderless(set) {
			continue
		}

		usual := usualFirstElection
		if slices.ContainsFunc(set.instances, hasServed) {
			usual = usualElection
		}

		g := set.first
		if since, hasLasted := d.lasted(leaderless, g.Name, usual); hasLasted {
			d.report(g.Name, since, "the log of a member's node has the reason why its check fails; see also: paceline logs "+g.Name,
				"set %s of project %s has no member that serves: none passes its traffic check, so connections to %[1]s are refused", g.Set, g.Project)
		}
	}
}

// isLeaderless reports whether a set has a healthy member, but none that serves.
func (d *diagnosis) isLeaderless(set checkedSet) bool {
	couldServe := func(i *fsm.Instance) bool { return i.Serves() && !i.Loading && d.isReachable(i) }
	return slices.ContainsFunc(set.instances, couldServe) && len(d.State.SetInstances(set.first.Project, set.first.Set)) == 0
}

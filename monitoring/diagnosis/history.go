package diagnosis

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/monitoring/diagnosis/flapping"
)

// History records since when a node has seen things that have no time in the replicated state.
// It is immutable, and its zero value is empty.
type History struct {
	since     map[observation]time.Time
	term      uint64     // of the last leader
	elections []election // oldest first
	// claims are the times at which members of a set began to pass their traffic check, by its first member.
	claims map[string]Recurrence
	// sizes are those that policies have lately given each group.
	sizes map[string]flapping.Series
}

// election is a change of the leader's term.
type election struct {
	at        time.Time
	endedTerm uint64
}

type observation struct {
	fact fact
	name string
}

// fact is something that is a fault only if it lasts, or a series of failures whose first ones the state forgets.
type fact int

const (
	unlaunched      fact = iota // a group has fewer active instances than it needs
	underReplicated             // a keyspace has shards with fewer replicas than there are nodes for
	unplaced                    // a keyspace has shards for whose missing replicas no node is planned
	belowMinInSync              // a keyspace has shards with fewer replicas than a write needs
	reshardBlocked              // a reshard has shards that can neither be filled nor switched to
	notMember                   // a node is in the state, but not in Raft
	heldUp                      // a rollout waits for protected instances
	leaderless                  // a set has a healthy member, but none that serves
	unserving                   // the healthy instances of a routed group all fail their traffic check
	awaitingTurn                // a member of a set waits for another member
	belowNeed                   // a limit keeps a group below the size that it needs
	loadPinned                  // a group's load is too much for the instances to which shards or sessions pin it

	tooFew       // a group has too few healthy instances
	crashing     // a group's instances keep failing
	beingKilled  // a group's instances keep running out of memory
	losingLeader // unplanned elections keep happening
)

// Observe returns the history with one more observation. A node calls it once per [Step].
func (h History) Observe(in Input) History {
	next := History{since: map[observation]time.Time{}, term: h.term, claims: map[string]Recurrence{}, sizes: map[string]flapping.Series{}}
	noteSince := func(f fact, name string, since time.Time) {
		key := observation{f, name}
		next.since[key] = earliest(h.since[key], since)
	}
	note := func(f fact, name string) { noteSince(f, name, in.Now) }

	in.History = h
	d := &diagnosis{Input: in}
	d.collectNodes()
	d.collectGroups()
	d.collectKeyspaces()

	for _, g := range d.groups {
		if g.active < g.Desired {
			note(unlaunched, g.Name)
		}
		if g.healthy < g.Desired && g.unreached == 0 {
			since, _ := g.shortage(in.Now)
			noteSince(tooFew, g.Name, since)
		}
		if len(HoldingUp(in.State, g.Group, in.Now)) > 0 {
			note(heldUp, g.Name)
		}
		if in.State.MemberWait(g.Group, in.Now) != "" {
			note(awaitingTurn, g.Name)
		}
		if d.failsTrafficCheck(g) {
			note(unserving, g.Name)
		}
		if held, isHeld := d.shortfallOf(g); held.IsPinned {
			note(loadPinned, g.Name)
		} else if isHeld {
			note(belowNeed, g.Name)
		}
		if in.State.Memories.Has(g.Name) {
			next.sizes[g.Name] = h.sizes[g.Name].Observe(in.State, g.Group)
		}
		if f := g.recentFailures(in.Now, false); f.waves >= crashesInLoop {
			noteSince(crashing, g.Name, f.since)
		}
		if f := g.recentFailures(in.Now, true); f.waves >= killsInLoop {
			noteSince(beingKilled, g.Name, f.since)
		}
	}
	for _, set := range d.checkedSets() {
		if d.isLeaderless(set) {
			note(leaderless, set.first.Name)
		}
		next.claims[set.first.Name] = set.withNewClaims(h.claims[set.first.Name])
	}
	for _, k := range d.keyspaces {
		if k.missing+k.copying > 0 {
			note(underReplicated, k.Name)
		}
		if k.unplaced > 0 {
			note(unplaced, k.Name)
		}
		if k.unwritable > 0 {
			note(belowMinInSync, k.Name)
		}
		if k.reshardObstacle() != "" {
			note(reshardBlocked, k.Name)
		}
	}
	for _, name := range nonMembers(in.State, in.Cluster) {
		note(notMember, name)
	}
	if times := d.frequentElections(); len(times) > 0 {
		noteSince(losingLeader, "", times[0])
	}

	next.elections = slices.DeleteFunc(slices.Clone(h.elections), func(e election) bool { return in.Now.Sub(e.at) > electionWindow })
	if in.Cluster.Leader != "" && in.Cluster.Term != h.term {
		next.term = in.Cluster.Term
		if h.term != 0 {
			next.elections = append(next.elections, election{at: in.Now, endedTerm: h.term})
		}
	}
	return next
}

// lasted reports whether a fact, which holds now, has been observed for some time, and since when. If
// not, the current rule cannot judge the name yet: this node may just have started.
func (d *diagnosis) lasted(f fact, name string, atLeast time.Duration) (since time.Time, has bool) {
	since, has = d.History.since[observation{f, name}]
	if has && d.Now.Sub(since) >= atLeast {
		return since, true
	}

	d.markUnknown(name)
	return time.Time{}, false
}

// onset returns when a series of failures began. since is the oldest of them that the state still shows.
func (d *diagnosis) onset(f fact, name string, since time.Time) time.Time {
	return earliest(d.History.since[observation{f, name}], since)
}

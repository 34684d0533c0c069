package diagnosis

import (
	"slices"
	"time"
)

// History records since when a node has seen things that have no time in the replicated state.
// It is immutable, and its zero value is empty.
type History struct {
	since     map[observation]time.Time
	term      uint64     // of the last leader
	elections []election // oldest first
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

// fact is something that is a fault only if it lasts.
type fact int

const (
	unlaunched      fact = iota // a group has fewer active instances than it needs
	underReplicated             // a keyspace has shards with fewer replicas than there are nodes for
	belowMinInSync              // a keyspace has shards with fewer replicas than a write needs
	reshardBlocked              // a reshard has shards that can neither be filled nor switched to
	notMember                   // a node is in the state, but not in Raft
)

// Observe returns the history with one more observation. A node calls it once per [Step].
func (h History) Observe(in Input) History {
	next := History{since: map[observation]time.Time{}, term: h.term}
	note := func(f fact, name string) {
		key := observation{f, name}
		next.since[key] = earliest(h.since[key], in.Now)
	}

	d := &diagnosis{Input: in}
	d.collectNodes()
	d.collectGroups()
	d.collectKeyspaces()

	for _, g := range d.groups {
		if g.active < g.Desired {
			note(unlaunched, g.Name)
		}
	}
	for _, k := range d.keyspaces {
		if k.missing+k.copying > 0 {
			note(underReplicated, k.Name)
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

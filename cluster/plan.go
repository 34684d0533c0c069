package cluster

import "time"

// steadyTime is how long a node must be alive before its new address is written
// into Raft's configuration. This is not urgent, because the address book has the
// new address. And it avoids a data race in Raft, whose replication reads the old
// address without a lock while it logs a broken stream.
const steadyTime = time.Second

// maxLagToVote is how many entries a node may be behind when it becomes a voter.
const maxLagToVote = 200

// minVoters is the number of voters that always stay. A cluster with fewer could
// not lose one.
const minVoters = 3

// memberView is the leader's view of one node.
type memberView struct {
	name    string
	zone    string
	peer    string
	status  MemberStatus
	since   time.Time // of status
	known   bool      // in the address book
	server  bool      // in Raft's configuration
	voter   bool
	address string // in Raft's configuration
	never   bool   // is configured as a non-voter
	self    bool   // is the leader, whose view this is
	caught  bool   // is up to date
	sick    bool   // is a voter that is not healthy; see [voterFacts.problem]
	old     bool   // does not know the cluster's feature level
	kept    bool   // has what no other node can replace, such as a volume, or holds the feature level
}

func (m memberView) alive() bool { return m.status == StatusAlive }

func (m memberView) dead() bool { return m.status == StatusDead || m.status == StatusLeft }

// step is one change of Raft's configuration. The leader makes one at a time.
type step struct {
	action stepAction
	member memberView
	why    string
}

// stepAction is the kind of a step.
type stepAction int

const (
	stepNone stepAction = iota
	stepAdd             // as a non-voter, first of all
	stepReaddress
	stepPromote
	stepDemote
	stepRemove
	stepWait // a demotion or removal is due, but too few of the other voters are healthy
)

// plan returns the next change of the members, if one is due. It is a pure
// function.
//
//	known by gossip ──add──► non-voter ──caught up, voters wanted──► voter
//	                             ▲──────all alive, one too many───────┘
//	voter or non-voter ──dead for longer than grace, quorum stays healthy──► removed
//
// A kept member is never removed. It loses its vote instead.
func plan(members []memberView, now time.Time, maxVoters int, grace time.Duration) step {
	for _, m := range members {
		switch {
		case m.known && !m.server && m.alive() && !m.old:
			return addressFree(members, step{stepAdd, m, "it has joined"})
		case m.server && m.known && m.alive() && m.address != m.peer && now.Sub(m.since) > steadyTime:
			return addressFree(members, step{stepReaddress, m, "its address changed"})
		}
	}
	voters, alive, able := 0, 0, 0
	zones := map[string]int{}
	for _, m := range members {
		if m.voter {
			voters++
			if m.alive() {
				alive++
				zones[m.zone]++
			}
		}
		if m.server && m.alive() && (m.voter || !m.never) {
			able++
		}
	}
	// A sick voter is not replaced: its fault may come and go, and so would the stand-in.
	// An even number of voters tolerates no more failures than one voter less.
	want := min(maxVoters, able)
	if want%2 == 0 {
		want--
	}
	if alive < want {
		if m, ok := bestCandidate(members, zones); ok {
			return step{stepPromote, m, "the cluster needs another voter"}
		}
	}

	var waiting step // it holds up no other step
	// When a failed voter comes back, there is one voter too many. While a voter is
	// away no other is demoted. Three voters always stay, because fewer would
	// keep fewer copies of acknowledged writes.
	if alive == voters && voters > max(want, minVoters) {
		if m, ok := leastNeeded(members, zones, now); ok {
			if keepsQuorum(members, m.name) {
				return step{stepDemote, m, "the cluster has too many voters"}
			}
			waiting = step{action: stepWait, member: m}
		}
	}
	// A dead voter of three stays until another node has been promoted: two voters
	// tolerate no failure either, and it could not vote when it came back.
	for _, m := range members {
		gone := m.server && m.dead() && now.Sub(m.since) > grace
		isSpare := voters > minVoters && alive > voters/2
		switch {
		case !gone, m.voter && !isSpare, !m.voter && m.kept:
		case m.voter && !keepsQuorum(members, m.name):
			waiting = step{action: stepWait, member: m}
		default:
			return stepForDead(m)
		}
	}
	return waiting
}

// keepsQuorum reports whether a majority of the voters is healthy, without the leaving one if that is not "".
func keepsQuorum(members []memberView, leaving string) bool {
	others, healthy := 0, 0
	for _, m := range members {
		if !m.voter || m.name == leaving {
			continue
		}

		others++
		if m.alive() && !m.sick {
			healthy++
		}
	}
	return healthy > others/2
}

// stepForDead returns the step for a member that has been dead for longer than the grace period.
func stepForDead(m memberView) step {
	const why = "it was unreachable for longer than the grace period"
	if m.kept {
		return step{stepDemote, m, why + ", and stays a member because no other node can take its volumes or instances, or because it holds the feature level"}
	}
	return step{stepRemove, m, why}
}

// addressFree returns the step, or first a step that takes the new address from
// its former owner in Raft's configuration. Raft refuses to give two nodes one
// address, so a new node at the address of a lost one would wait for ever, as
// would two nodes that have exchanged addresses. When two live nodes claim the
// same address, neither gets the other's: Raft's refusal is logged, and the
// operator has to correct one of them.
func addressFree(members []memberView, s step) step {
	for _, other := range members {
		claims := other.known && other.alive() && other.peer == other.address
		if other.server && other.name != s.member.name && other.address == s.member.peer && !claims {
			other.peer = string(raftAddress(other.name))
			return step{stepReaddress, other, "its address now belongs to another node"}
		}
	}
	return s
}

// leastNeeded returns the voter to demote: a sick one, or else one from the zone with the most voters.
// It is never the leader, and there is none while a voter has only just come back.
func leastNeeded(members []memberView, zones map[string]int, now time.Time) (least memberView, ok bool) {
	for _, m := range members {
		switch {
		case !m.voter:
			continue
		case now.Sub(m.since) <= steadyTime:
			return memberView{}, false
		case m.self:
			continue
		}
		isSicker := m.sick && !least.sick
		isMoreCrowded := m.sick == least.sick && zones[m.zone] >= zones[least.zone]
		if !ok || isSicker || isMoreCrowded {
			least, ok = m, true
		}
	}
	return least, ok
}

// bestCandidate returns the non-voter to promote, from the zone with the fewest
// voters.
func bestCandidate(members []memberView, zones map[string]int) (best memberView, ok bool) {
	for _, m := range members {
		if !m.server || m.voter || m.never || !m.alive() || !m.caught {
			continue
		}
		if !ok || zones[m.zone] < zones[best.zone] {
			best, ok = m, true
		}
	}
	return best, ok
}

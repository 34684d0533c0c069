package capacity

import "github.com/pacelinehq/paceline/fsm"

// setKey identifies a set.
type setKey struct{ project, set string }

// setBook is what one pass knows of a set. Groups that are in no set have none, and cost nothing.
type setBook struct {
	// taken caches [fsm.State.MemberNodes] by member.
	taken map[string]map[string]string
	// chosen has the nodes that this pass has given to members, each with its member.
	chosen map[string]string
	// stopping is the member that this pass stops, or "".
	stopping string
}

func (l *Ledger) bookOf(g *fsm.Group) *setBook {
	key := setKey{g.Project, g.Set}
	if l.sets == nil {
		l.sets = map[setKey]*setBook{}
	}
	if l.sets[key] == nil {
		l.sets[key] = &setBook{taken: map[string]map[string]string{}, chosen: map[string]string{}}
	}
	return l.sets[key]
}

// memberOn returns the other member of a group's set that has a node, or gets it in this pass; or "".
func (l *Ledger) memberOn(g *fsm.Group, node string) string {
	if g.Set == "" {
		return ""
	}

	book := l.bookOf(g)
	if book.taken[g.Name] == nil {
		book.taken[g.Name] = l.State.MemberNodes(g)
	}
	if other := book.chosen[node]; other != "" && other != g.Name && l.VolumeNodes[g.Name] != node {
		return other
	}
	return book.taken[g.Name][node]
}

// KeepOthersOff keeps the other members of a group's set off a node that this pass has chosen for the group.
func (l *Ledger) KeepOthersOff(g *fsm.Group, node string) {
	if g.Set != "" {
		l.bookOf(g).chosen[node] = g.Name
	}
}

// TakeTurn reports whether a member may stop in this pass. It is true for one member of a set: all are planned from the
// same state, in which each sees the others running.
func (l *Ledger) TakeTurn(g *fsm.Group) bool {
	book := l.bookOf(g)
	if book.stopping == "" {
		book.stopping = g.Name
	}
	return book.stopping == g.Name
}

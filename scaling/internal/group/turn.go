package group

import (
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/instance"
)

// TurnWait says what the stop of an instance waits for in the group's set, or returns "". Beyond the rule of the state, it
// waits while the node of another member does not respond: that member's row reads healthy until the node is marked down.
func (f *Facts) TurnWait(i *fsm.Instance) (wait string, until time.Time) {
	wait, until = f.State.StopWait(f.Spec, i, f.Now)
	if wait != "" || !f.State.NeedsTurn(f.Spec, i) {
		return wait, until
	}

	for _, other := range f.otherMembersInstances() {
		if why := f.Avoid[other.Node]; why != "" {
			return fmt.Sprintf("node %s of member %s %s", other.Node, other.Group, why), time.Time{}
		}
	}
	return "", time.Time{}
}

// otherMembersInstances returns the active instances of the other members of the group's set.
func (f *Facts) otherMembersInstances() (active instance.List) {
	for _, other := range f.State.OtherMembers(f.Spec) {
		active = append(active, f.Ledger.Instances[other.Name].Where(func(i *fsm.Instance) bool { return i.State.Active() })...)
	}
	return active
}

// inTurn returns those instances of a member that may stop in this pass. Every stop of every stage passes it.
func (d *Decision) inTurn(list instance.List) (allowed instance.List) {
	g := &d.After
	for _, i := range list {
		wait, until := g.TurnWait(i)
		d.WakeAt(until)

		switch {
		case !g.State.NeedsTurn(g.Spec, i):
			allowed = append(allowed, i)
		case wait == "" && g.Ledger.TakeTurn(g.Spec):
			allowed = append(allowed, i)
			for _, other := range g.otherMembersInstances() {
				d.ReliesOn = append(d.ReliesOn, other.Node)
			}
		}
	}
	return allowed
}

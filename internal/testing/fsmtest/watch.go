package fsmtest

import "github.com/pacelinehq/paceline/fsm"

// BeginWatch gives a group without instances a new version whose rollout succeeds at once, so that its watch begins.
func (c *Cluster) BeginWatch(group string) {
	succeed := func() {
		done := fsm.RolloutProgress{State: fsm.RolloutSucceeded}
		c.Must(fsm.AdvanceRollout{Group: group, Revision: fsm.AnyRevision, Term: Term, RolloutProgress: done})
	}
	if c.State().ActiveRollout(group) != nil {
		succeed()
	}

	old, _ := c.State().Groups.Get(group)
	head, _ := c.State().Templates.Get(old.Template)
	t := *head
	t.Args = append([]string{"next"}, head.Args...)
	g := *old
	g.Version = head.Version + 1
	c.Must(fsm.PutTemplate{Template: t}, fsm.PutGroup{Group: g})
	succeed()
}

// AdvanceWatch moves the watch of a group's last rollout on, as the leader does.
func (c *Cluster) AdvanceWatch(group string, state fsm.WatchState, outcome string) {
	c.Must(fsm.AdvanceWatch{Group: group, Revision: fsm.AnyRevision, Term: Term, State: state, Outcome: outcome})
}

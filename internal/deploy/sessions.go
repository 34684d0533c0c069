package deploy

import (
	"fmt"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// SessionsNote says how many sticky sessions a change of a group ends, and what spares them; "" if it ends none. before is
// the state without the change, next is the group after it, and t is the template that it then runs.
func SessionsNote(before *fsm.State, next *fsm.Group, t *fsm.Template) string {
	old, exists := before.Groups.Get(next.Name)
	if !exists || !isSticky(old) {
		return ""
	}

	all, replaced, grace := countSessions(before, next)
	switch {
	case all == 0:
		return ""
	case !isSticky(next):
		return fmt.Sprintf("ends %s at once, because the group no longer has sticky sessions; to keep them, keep --sessions sticky", activeSessions(all))
	case cookieOf(next) != cookieOf(old):
		return fmt.Sprintf("ends %s at once, because their cookie gets another name; to keep them, keep --session-cookie %s", activeSessions(all), cookieOf(old))
	case replaced == 0:
		return ""
	}

	const store = "to keep their state, store it outside the instances"
	grace = max(grace, t.StopOrDefault().Grace)
	if grace == 0 {
		return fmt.Sprintf("ends %s when their instances stop; to give them time, deploy with --stop-grace 10m; %s", activeSessions(replaced), store)
	}
	return fmt.Sprintf("ends %s after a grace of %s; to give them more time, raise --stop-grace; %s", activeSessions(replaced), format.Duration(grace.Std()), store)
}

// RolloutSessionsNote is [SessionsNote] for the rollout that a group has just begun.
func RolloutSessionsNote(s *fsm.State, group string) string {
	g, exists := s.Groups.Get(group)
	if !exists {
		return ""
	}

	t, err := s.TemplateAt(g.Template, g.Version)
	if err != nil {
		return ""
	}
	if note := SessionsNote(s, g, t); note != "" {
		return "the rollout " + note
	}
	return ""
}

// countSessions counts the sessions whose instance serves, and those of them whose instance the group's release will replace.
// An instance that drains already is not stopped by this change. grace is the longest that such an instance has itself.
func countSessions(s *fsm.State, next *fsm.Group) (all, replaced int, grace fsm.Duration) {
	for _, slot := range s.SessionStats(next.Name).Slots {
		i, exists := s.Instances.Get(slot.Instance)
		if !exists || !slot.Lives {
			continue
		}

		all += slot.Sessions
		if !i.State.Active() || i.Release() == next.Release() {
			continue
		}

		replaced += slot.Sessions
		if own, err := s.TemplateAt(i.Template, i.Version); err == nil {
			grace = max(grace, own.StopOrDefault().Grace)
		}
	}
	return all, replaced, grace
}

func isSticky(g *fsm.Group) bool {
	return g.Service != nil && g.Service.Stickiness.Strategy == fsm.StickyTable
}

func cookieOf(g *fsm.Group) string { return g.Service.WithDefaults().Stickiness.CookieName }

func activeSessions(n int) string { return format.Count(n, "active session") }

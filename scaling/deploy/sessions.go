package deploy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// keepState is the remedy that works for every change that ends sessions.
const keepState = "to keep their state, store it outside the instances"

// SessionsNote says how many sticky sessions a deploy ends, and what spares them; "" if it ends none. before is the state
// without the deploy, next is the group after it, and t is the template that it then runs.
func SessionsNote(before *fsm.State, next *fsm.Group, t *fsm.Template) string {
	return cmp.Or(stickinessNote(before, next), rolloutNote(before, next, t), scaleInNote(before, next))
}

// SessionsWarning is [SessionsNote] as a sentence, for any write that has changed a group between two states.
func SessionsWarning(before, after *fsm.State, group string) string {
	old, existed := before.Groups.Get(group)
	next, exists := after.Groups.Get(group)
	if !existed || !exists {
		return ""
	}

	t, err := after.TemplateAt(next.Template, next.Version)
	r := after.LastRollout(group)

	var replacement string
	switch {
	case err != nil || next.Release() == old.Release():
	case r != nil && (r.Rollback || r.State == fsm.RolloutRollingBack):
		replacement = sentence("the rollback", rollbackNote(before, next))
	default:
		replacement = sentence("the rollout", rolloutNote(before, next, t))
	}
	return cmp.Or(sentence("the change", stickinessNote(before, next)), replacement, sentence("the scale-in", scaleInNote(before, next)))
}

// SecretSessionsWarning counts the sticky sessions that a secret's new value ends, by the rollouts of the groups that use it.
func SecretSessionsWarning(before *fsm.State, secret string) string {
	users := before.UsersOfSecret(secret)
	count, groups := sessionsOn(before, func(i *fsm.Instance) bool { return slices.Contains(users, i.Group) })
	if count == 0 {
		return ""
	}
	return fmt.Sprintf("the new value ends %s of %s, whose instances are replaced; %s", activeSessions(count), groups, keepState)
}

// DrainSessionsWarning counts the sticky sessions on a node that is to be drained. Some instances may stay, such as those with volumes.
func DrainSessionsWarning(before *fsm.State, node string) string {
	count, groups := sessionsOn(before, func(i *fsm.Instance) bool { return i.Node == node })
	if count == 0 {
		return ""
	}
	return fmt.Sprintf("the drain ends up to %s of %s; %s", activeSessions(count), groups, keepState)
}

// stickinessNote is about the settings that end all of a group's sessions, although no instance stops.
func stickinessNote(before *fsm.State, next *fsm.Group) string {
	var count int
	for _, h := range hostsOf(before, next.Name) {
		count += h.sessions
	}

	switch old, _ := before.Groups.Get(next.Name); {
	case count == 0:
	case !isSticky(next):
		return fmt.Sprintf("ends %s at once, because the group no longer has sticky sessions; to keep them, keep --sessions sticky", activeSessions(count))
	case cookieOf(next) != cookieOf(old):
		return fmt.Sprintf("ends %s at once, because their cookie gets another name; to keep them, keep --session-cookie %s", activeSessions(count), cookieOf(old))
	}
	return ""
}

func rolloutNote(before *fsm.State, next *fsm.Group, t *fsm.Template) string {
	count, grace := replacedSessions(before, next)
	grace = max(grace, t.StopOrDefault().Grace)

	switch {
	case count == 0:
		return ""
	case grace == 0:
		return fmt.Sprintf("ends %s when their instances stop; to give them time, deploy with --stop-grace 10m; %s", activeSessions(count), keepState)
	}
	return fmt.Sprintf("ends %s after a grace of %s; to give them more time, raise --stop-grace; %s", activeSessions(count), format.Duration(grace.Std()), keepState)
}

// rollbackNote does not advise a grace, because a rollback lengthens none.
func rollbackNote(before *fsm.State, next *fsm.Group) string {
	count, _ := replacedSessions(before, next)
	if count == 0 {
		return ""
	}
	return fmt.Sprintf("ends %s; %s", activeSessions(count), keepState)
}

// scaleInNote counts the sessions of the instances that have the fewest. The planner may have to choose others.
func scaleInNote(before *fsm.State, next *fsm.Group) string {
	hosts := slices.DeleteFunc(hostsOf(before, next.Name), func(h host) bool { return !h.State.Active() })
	if len(hosts) == 0 {
		return ""
	}

	old, _ := before.Groups.Get(next.Name)
	stops := min(old.Desired, len(hosts)) - next.Desired
	slices.SortFunc(hosts, func(a, b host) int { return a.sessions - b.sessions })

	var count int
	for _, h := range hosts[:max(stops, 0)] {
		count += h.sessions
	}
	if count == 0 {
		return ""
	}
	return fmt.Sprintf("ends at least %s; %s", activeSessions(count), keepState)
}

// host is an instance with the number of its sticky sessions.
type host struct {
	*fsm.Instance
	sessions int
}

// hostsOf lists the instances of a group; none unless the group exists and is sticky.
func hostsOf(s *fsm.State, group string) (hosts []host) {
	if g, exists := s.Groups.Get(group); !exists || !isSticky(g) {
		return nil
	}

	sessions := map[string]int{}
	for _, slot := range s.SessionStats(group).Slots {
		if slot.Lives {
			sessions[slot.Instance] += slot.Sessions
		}
	}
	for id, i := range s.InstancesOf(group) {
		hosts = append(hosts, host{i, sessions[id]})
	}
	return hosts
}

// replacedSessions counts the sessions whose instance a group's release will replace. An instance that drains already is not
// stopped by this change. grace is the longest that an instance with such sessions has itself.
func replacedSessions(s *fsm.State, next *fsm.Group) (count int, grace fsm.Duration) {
	for _, h := range hostsOf(s, next.Name) {
		if h.sessions == 0 || !h.State.Active() || h.Release() == next.Release() {
			continue
		}

		count += h.sessions
		if own, err := s.TemplateAt(h.Template, h.Version); err == nil {
			grace = max(grace, own.StopOrDefault().Grace)
		}
	}
	return count, grace
}

// sessionsOn counts the sessions of the active instances that stop, and names their group or the number of their groups.
func sessionsOn(s *fsm.State, stops func(*fsm.Instance) bool) (count int, groups string) {
	var names []string
	for name := range s.Groups.All() {
		for _, h := range hostsOf(s, name) {
			if h.sessions > 0 && h.State.Active() && stops(h.Instance) {
				count += h.sessions
				names = append(names, name)
			}
		}
	}

	names = slices.Compact(names)
	if len(names) == 1 {
		return count, "group " + names[0]
	}
	return count, format.Count(len(names), "group")
}

// sentence gives a note its subject; "" stays "".
func sentence(subject, note string) string {
	if note == "" {
		return ""
	}
	return subject + " " + note
}

func isSticky(g *fsm.Group) bool {
	return g.Service != nil && g.Service.Stickiness.Strategy == fsm.StickyTable
}

func cookieOf(g *fsm.Group) string { return g.Service.WithDefaults().Stickiness.CookieName }

func activeSessions(n int) string { return format.Count(n, "active session") }

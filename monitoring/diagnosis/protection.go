package diagnosis

import (
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/phrase"
)

// AwaitedBy says what would stop an instance if it were not protected: [client.AwaitedByRollout] or
// [client.AwaitedByScaleIn]. It is "" if nothing waits for the instance.
func AwaitedBy(s *fsm.State, i *fsm.Instance, now time.Time) string {
	g, exists := s.Groups.Get(i.Group)
	if !exists || !isProtected(i, now) {
		return ""
	}
	if slices.Contains(HoldingUp(s, g, now), i.ID) {
		return client.AwaitedByRollout
	}

	// A scale-in stops unprotected instances first, so it waits only if the protected ones alone are too many.
	protected := 0
	for _, other := range s.InstancesOf(g.Name) {
		if isProtected(other, now) && other.Release() == g.Release() {
			protected++
		}
	}
	if i.Release() == g.Release() && protected > g.Desired {
		return client.AwaitedByScaleIn
	}
	return ""
}

// HoldingUp returns the IDs of the protected instances of earlier releases for which a group's rollout waits. Only the
// leader's plan knows whether the rollout could go on without them; then it names one of them in its progress.
func HoldingUp(s *fsm.State, g *fsm.Group, now time.Time) (ids []string) {
	r := s.ActiveRollout(g.Name)
	if r == nil || r.Waiting == "" {
		return nil
	}

	isNamed := false
	for _, i := range s.InstancesOf(g.Name) {
		if isProtected(i, now) && i.Release() != g.Release() {
			ids = append(ids, i.ID)
			isNamed = isNamed || strings.Contains(r.Waiting, phrase.Protected(i.ID))
		}
	}

	if !isNamed {
		return nil
	}
	return ids
}

// DescribeHoldingUp names the result of [HoldingUp], as in "protected instance A".
func DescribeHoldingUp(ids []string) string {
	if len(ids) == 1 {
		return "protected instance " + ids[0]
	}
	return "protected instances " + listNames(ids)
}

func isProtected(i *fsm.Instance, now time.Time) bool {
	return i.State.Active() && i.Protection.InForce(now)
}

// rolloutHeld reports a rollout that has waited for long. A protection without an end makes it rollout_stuck instead.
func rolloutHeld(d *diagnosis) {
	for _, g := range d.groups {
		ids := HoldingUp(d.State, g.Group, d.Now)
		if len(ids) == 0 || d.firstFound(g.Name, "rollout_stuck") != (identity{}) {
			continue
		}

		if since, hasLasted := d.lasted(heldUp, g.Name, usualProtection); hasLasted {
			d.report(g.Name, since, "a worker should lift its protection between tasks; to stop it although it is busy: paceline instance unprotect "+ids[0],
				"the rollout of group %s waits for %s", g.Name, DescribeHoldingUp(ids))
		}
	}
}

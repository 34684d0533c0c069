package policy

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/internal/text/phrase"
)

// Actual is how far a group's instances follow its desired size. The reconciler knows it.
type Actual struct {
	Healthy   int
	Unhealthy int
	// Starting instances are placed, but not healthy yet.
	Starting int
	// Protected instances are spared by a scale-in.
	Protected int
	// Unplaced instances fit on no node, for UnplacedReason.
	Unplaced       int
	UnplacedReason string
	// Misplaced instances are on nodes that lack the group's node labels.
	Misplaced int
	// Exposed instances belong to an internal service and listen on a public address.
	Exposed int
	// Displaced instances were stopped for the groups in DisplacedBy, and are not replaced yet.
	Displaced   int
	DisplacedBy string
	// Stalled is set while the group's rollout is stalled.
	Stalled bool
	// Failures is the number of failed launches in a row, and LastFailure the reason of the newest.
	Failures    int
	LastFailure string
	// NextLaunchAt is when the back-off allows a launch; zero if it holds none back.
	NextLaunchAt time.Time
}

// ExplainActual adds to an explanation what keeps a group from its desired size. Where that is
// the nodes' capacity or failing launches, it replaces the advice about load and maxSize, because a
// higher desired size would change nothing.
func ExplainActual(why *fsm.Why, a Actual, now time.Time) {
	why.Healthy = &a.Healthy
	if a.Misplaced > 0 && a.Unplaced > 0 {
		why.Blocked = append(why.Blocked, fmt.Sprintf("%s cannot leave nodes that lack the group's node labels: %s; see: paceline node list -o wide",
			format.Count(a.Misplaced, "instance"), a.UnplacedReason))
	}
	if a.Exposed > 0 && a.Unplaced > 0 {
		why.Blocked = append(why.Blocked, fmt.Sprintf("%s of the internal service cannot leave a public address: %s; see: paceline node list -o wide",
			format.Count(a.Exposed, "instance"), a.UnplacedReason))
	}
	if active := a.Healthy + a.Unhealthy + a.Starting; min(a.Protected, active) > why.Desired {
		why.Summary = fmt.Sprintf("%s has %s instead of %d: protected instances delay the scale-in", why.Group, format.Count(active, "instance"), why.Desired)
		why.Blocked = append(why.Blocked, fmt.Sprintf("%s protected from scale-in; see: paceline group status %s", format.Count(a.Protected, "instance"), why.Group))
	}
	if a.Healthy >= why.Desired {
		return
	}

	var cause string
	var remedies []string
	if a.Unplaced > 0 {
		cause = "no node can run more"
		why.Blocked = append(why.Blocked, fmt.Sprintf("%s cannot be placed: %s", format.Count(a.Unplaced, "instance"), a.UnplacedReason))
		remedies = append(remedies, "add a node that fits, free capacity on one, or lower what the template requires")
	}
	if a.Displaced > 0 {
		why.Blocked = append(why.Blocked, fmt.Sprintf("%s displaced to restore the minimum of %s; see: paceline group activities %s",
			format.Count(a.Displaced, "instance"), a.DisplacedBy, why.Group))
	}
	if a.Failures > 0 {
		cause = cmp.Or(cause, "instances are failing")
		why.Blocked = append(why.Blocked, a.failureText(now))
		remedies = append(remedies, "to see why instances fail: paceline group status "+why.Group)
	}
	if a.Unhealthy > 0 {
		cause = cmp.Or(cause, "health checks are failing")
		why.Blocked = append(why.Blocked, format.Count(a.Unhealthy, "instance")+" unhealthy")
	}
	if a.Stalled {
		why.Blocked = append(why.Blocked, "its rollout is stalled; see: paceline rollout status "+why.Group)
	}

	if cause == "" {
		why.Summary += fmt.Sprintf(" (%d healthy, %d starting)", a.Healthy, a.Starting)
		return
	}
	why.Summary = fmt.Sprintf("%s has %d of %s healthy: %s", why.Group, a.Healthy, format.Count(why.Desired, "desired instance"), cause)
	if len(remedies) == 0 {
		return
	}

	why.Next = remedies
	if k := slices.Index(why.Held, fmt.Sprintf("%s allows %d", phrase.LimitMax, why.Desired)); k >= 0 {
		why.Held[k] += ", but raising it would not help"
	}
}

func (a Actual) failureText(now time.Time) string {
	text := format.Count(a.Failures, "failure") + " in a row"
	if a.NextLaunchAt.After(now) {
		text += ", next launch in " + span(a.NextLaunchAt.Sub(now))
	}
	return text + ": " + cmp.Or(fsm.WithoutOutput(a.LastFailure), "reason unknown")
}

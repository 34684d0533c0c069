package policy

import (
	"fmt"
	"math"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/internal/text/phrase"
)

// A sticky session stays on its instance, so an added instance gets only new sessions. While one instance is idle, new
// sessions have capacity, and further instances would be idle too. Like the limits of shards, this only holds growth back.

func (d *decider) hasIdleInstance() bool { return d.Rules >= rulesOfPinnedLoad && d.Idle > 0 }

// limitOfSessions allows the instances that have load, and one for new sessions.
func (d *decider) limitOfSessions() shardLimit {
	return shardLimit{min(d.loadedInstances()+1, d.From), phrase.LimitSessions}
}

// expectsNewSessions reports whether a policy's forecast is well above its present load, in a group with an idle instance.
// The instances for those sessions must start before they arrive. It is false while the present load is too much for the
// instances that have it, because the forecast may then be more of that load.
func (d *decider) expectsNewSessions(p *fsm.Policy, r fsm.Reading) bool {
	expected, _ := d.Forecast(p.Name)
	if !d.hasIdleInstance() || expected <= similarWithin*r.Total {
		return false
	}
	return !d.traffic.overloaded && !d.exceedsGoal(p, d.limitOfSessions())
}

// largestBurst returns the most instances that a burst may ask for. With sticky sessions that is twice those of the last
// regular evaluation, because only the next one can tell whether added instances get any load.
func (d *decider) largestBurst() float64 {
	if d.Rules < rulesOfPinnedLoad || !d.Sticky {
		return math.Inf(1)
	}
	return float64(2 * max(d.basis.Memory.Last.Serving, 1))
}

// sessionLimitText explains the limit of sticky sessions, and names the remedy.
func (d *decider) sessionLimitText() string {
	return fmt.Sprintf("sticky sessions keep the load on %d of %s, so further instances would be idle too; %s",
		d.loadedInstances(), format.Count(d.Serving, "instance"), phrase.StickyLoadRemedy)
}

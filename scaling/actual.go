package scaling

import "github.com/pacelinehq/paceline/scaling/policy"

// Actual returns what [policy.ExplainActual] needs of an explanation.
func (e *GroupExplanation) Actual() policy.Actual {
	next := e.NextLaunchAt
	if !e.NextTrialAt.IsZero() && e.NextTrialAt.Before(next) {
		next = e.NextTrialAt
	}

	return policy.Actual{
		Healthy: e.Healthy, Unhealthy: e.Unhealthy, Starting: e.Active - e.Healthy - e.Unhealthy, Protected: e.Protected,
		Unplaced: e.Unplaced, UnplacedReason: e.UnplacedReason, Stalled: e.Stalled,
		Misplaced: e.Misplaced, Exposed: e.Exposed, Displaced: e.Displaced, DisplacedBy: e.DisplacedBy,
		Failures: e.Failures, LastFailure: e.LastFailure, NextLaunchAt: next,
	}
}

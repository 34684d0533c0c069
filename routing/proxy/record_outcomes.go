package proxy

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/measure"
	"github.com/pacelinehq/paceline/routing/internal/problem"
)

// abandonedShare is the share of the requests that clients must abandon before these count as timeouts.
// Some clients always disconnect early.
const abandonedShare = 0.25

// outcomeMark counts how the requests to a service had ended, up to some time.
type outcomeMark struct {
	at                                      time.Duration
	arrived, completed, timedOut, abandoned uint64
}

func (s *service) outcomesAt(now time.Duration) outcomeMark {
	m := outcomeMark{at: now, arrived: s.arrivals.Total(), abandoned: s.events.clientGone.Load()}

	for _, cause := range []problem.Cause{problem.CauseTimeout, problem.CauseNoInstance, problem.CauseNoTurn} {
		m.timedOut += s.events.failed[cause].Load()
	}
	for class := 1; class < 5; class++ {
		m.completed += s.stats.codes[class].Load()
	}
	m.completed -= min(m.completed, s.events.ownResponses.Load()+s.events.throttled.Load()+s.stats.grpcErrors.Load())
	m.completed += s.handledAlarms.Load()
	return m
}

// markOutcomes needs [Proxy.sampling].
func (s *service) markOutcomes(now time.Duration) {
	if len(s.outcomes) == measure.MaxMarks {
		s.outcomes = slices.Delete(s.outcomes, 0, 1)
	}
	s.outcomes = append(s.outcomes, s.outcomesAt(now))
}

// outcomeRates returns the rates since the mark that is closest to the beginning of a window.
func (s *service) outcomeRates(now, window time.Duration) (completed, timedOut float64) {
	if len(s.outcomes) == 0 {
		return 0, 0
	}

	from, to := s.outcomes[0], s.outcomesAt(now)
	for _, m := range s.outcomes {
		if (now-window-m.at).Abs() < (now-window-from.at).Abs() && now-m.at >= window/2 {
			from = m
		}
	}

	timedOut = float64(to.timedOut - from.timedOut)
	abandoned := float64(to.abandoned - from.abandoned)
	if abandoned >= abandonedShare*float64(to.arrived-min(from.arrived, to.arrived)) {
		timedOut += abandoned
	}

	seconds := max(now-from.at, min(window/2, time.Second)).Seconds()
	return float64(to.completed-min(from.completed, to.completed)) / seconds, timedOut / seconds
}

// Outcomes calls visit for each service with two rates per second, over about a window: instances' responses other than 5xx, 429
// and gRPC's server errors, and requests that timed out, found the queue full or were abandoned by many clients. It builds on
// regular calls of [Proxy.Sample].
func (p *Proxy) Outcomes(window time.Duration, visit func(group string, completed, timedOut float64)) {
	pl := p.plans.current.Load()
	if pl == nil {
		return
	}

	p.sampling.Lock()
	defer p.sampling.Unlock()
	now := p.clock.Now()
	for _, t := range pl.targets {
		completed, timedOut := t.outcomeRates(now, window)
		visit(t.group, completed, timedOut)
	}
}

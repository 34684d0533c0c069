package proxy

import (
	"time"

	"github.com/pacelinehq/paceline/internal/elapsed"
	"github.com/pacelinehq/paceline/routing/internal/measure"
	"github.com/pacelinehq/paceline/routing/internal/problem"
)

// LatencyBuckets is how many buckets a [Count] has: two an octave.
const LatencyBuckets = measure.NumBuckets / exportEvery

// LatencyBound is the longest time that the answers in a bucket took.
func LatencyBound(bucket int) time.Duration { return measure.UpperBound((bucket+1)*exportEvery - 1) }

// Count is what was asked of a service or an instance since this node knows it.
type Count struct {
	Requests uint64
	// Errors are the answers of class 5xx, the requests without any, and GRPCErrors.
	Errors uint64
	// GRPCErrors are the gRPC calls that ended with a server error.
	GRPCErrors uint64
	// Failures counts the errors of a service, and what its rate limit refused, by [Cause].
	Failures [problem.NumCauses]uint64
	// Latency counts the answers by the time until their head.
	Latency [LatencyBuckets]uint64
}

// Cause is why a request has failed. Its String method returns its name in the API.
type Cause = problem.Cause

// Counts calls visit for each service, with an empty instance, and for each of its
// instances. The requests of an instance are the attempts that it has accepted.
func (p *Proxy) Counts(visit func(group, instance string, c Count)) {
	for _, t := range p.plans.targets() {
		c := t.stats.total()
		c.Failures = failuresByCause(t.service)
		visit(t.group, "", c)
		for _, u := range t.all {
			c, unanswered := u.stats.total(), u.stats.unanswered.Load()
			c.Requests += unanswered
			c.Errors += unanswered
			visit(t.group, u.id, c)
		}
	}
}

// TakeTimes calls visit as [Proxy.Counts] does, with the times of the successes since its last call.
func (p *Proxy) TakeTimes(visit func(group, instance string, t elapsed.Times)) {
	for _, t := range p.plans.targets() {
		visit(t.group, "", t.stats.successes.Take())
		for _, u := range t.all {
			visit(t.group, u.id, u.stats.successes.Take())
		}
	}
}

// Pending calls visit for each service with the number of requests to which its instances have not
// begun to respond.
func (p *Proxy) Pending(visit func(group string, requests int)) {
	pending := p.pending()
	for _, t := range p.plans.targets() {
		requests := 0
		for _, u := range t.all {
			requests += pending[u.instance]
		}
		visit(t.group, requests)
	}
}

// Ejections calls visit for each instance that this node has ejected.
func (p *Proxy) Ejections(visit func(group, instance, why string, age time.Duration)) {
	for _, t := range p.plans.targets() {
		for _, u := range t.all {
			if why, since, isOut := u.ejection.Reason(); isOut {
				visit(t.group, u.id, why, p.clock.Now()-since)
			}
		}
	}
}

// Failures calls visit for each instance at which attempts have failed, or that this node has ejected. It passes
// the numbers of failed attempts and of responses.
func (p *Proxy) Failures(visit func(instance string, failed, responses uint64, isEjected bool)) {
	for _, t := range p.plans.targets() {
		for _, u := range t.all {
			failed, isEjected := u.stats.failures.Load(), u.ejection.IsOut()
			if failed > 0 || isEjected {
				visit(u.id, failed, u.stats.requests.Load(), isEjected)
			}
		}
	}
}

func (c *counters) total() Count {
	var out Count
	for class := range c.codes {
		out.Requests += c.codes[class].Load()
	}
	out.GRPCErrors = c.grpcErrors.Load()
	out.Errors = c.codes[0].Load() + c.codes[5].Load() + out.GRPCErrors
	for k, n := range c.latency.Counts() {
		out.Latency[k/exportEvery] += n
	}
	return out
}

// failuresByCause returns how many requests to a service have failed.
func failuresByCause(s *service) (out [problem.NumCauses]uint64) {
	// A cause is counted before its status and read after it. The rest can therefore be too
	// small for a moment, but never too large: its maximum blames no instance wrongly.
	rest := s.stats.codes[5].Load()
	for c := problem.CauseNoInstance; c < problem.NumCauses; c++ {
		if problem.CauseInstance <= c && c <= problem.CauseRateLimit {
			continue
		}
		out[c] = s.events.failed[c].Load()
		rest -= min(rest, out[c])
	}
	out[problem.CauseInstance] = max(rest, s.events.failed[problem.CauseInstance].Load())
	s.events.failed[problem.CauseInstance].Store(out[problem.CauseInstance])
	out[problem.CauseUnanswered], out[problem.CauseRateLimit] = s.stats.codes[0].Load(), s.events.denied[deniedRate].Load()
	return out
}

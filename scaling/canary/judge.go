package canary

import (
	"fmt"
	"math"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// minRequests is what each side needs before a canary is sound.
	minRequests = 200
	// minCohorts is what each side needs before a difference is blamed on the version, and not on its sessions.
	minCohorts = 6

	// The odds that each test must reach. Their inverses add up to the 1 % of false verdicts: 0.5 % for
	// errors, 0.25 % for 4xx, and 0.25 % for all latency thresholds together.
	errorOdds       = 200
	clientErrorOdds = 400
	slowOdds        = 400 * LatencyBuckets

	// The smallest differences that count, as shares of all requests and as a time.
	errorMargin       = 0.002
	clientErrorMargin = 0.01
	slowMargin        = 0.02
	latencyMargin     = time.Millisecond

	// maxEjections is the number of unexplained ejections that is a verdict whatever the error rates are.
	maxEjections = 3
)

// Outcome is the kind of a verdict.
type Outcome int

// The outcomes.
const (
	// Undecided needs more requests.
	Undecided Outcome = iota
	// Sound has had enough requests, and shows no harm.
	Sound
	// Failing gives more errors than its baseline, or was ejected.
	Failing
	// Slow answers more slowly than its baseline.
	Slow
)

// Verdict is what a tally says of a canary.
type Verdict struct {
	Outcome Outcome
	// Reason explains every outcome but Sound.
	Reason           string
	Canary, Baseline fsm.Measurement
}

// Judge compares a canary with its baseline. old names the baseline's version in the reason, as in "v7".
// It may be called on the growing counts of a step as often as the caller likes.
func Judge(t *Tally, old string) Verdict {
	v := Verdict{Canary: measure(&t.Canary), Baseline: measure(&t.Baseline)}
	say := func(o Outcome, format string, args ...any) Verdict {
		v.Outcome, v.Reason = o, fmt.Sprintf(format, args...)
		return v
	}
	errs := compareCounts(t, func(c *Cohort) uint64 { return c.Errors })
	clientErrs := compareCounts(t, func(c *Cohort) uint64 { return c.ClientErrors })
	slow, leansSlow := compareLatency(t, max(0, failedShare(v.Baseline)-failedShare(v.Canary)))
	ejected := hasUnexplainedEjection(t, errs)
	n, requests := v.Canary.Requests, min(v.Canary.Requests, v.Baseline.Requests)

	const worse = "worse than %s with 99%% confidence after %d requests: %s"
	switch {
	case t.Canary.Outages > 0 && t.Baseline.Outages+t.Baseline.Ejections == 0:
		return say(Failing, "ejected after %d requests: it refused connections or hung, and %s did not", n, old)
	case errs.provesHarm(errorMargin, errorOdds):
		return say(Failing, worse, old, n, "more errors")
	case ejected && (t.Canary.Ejections >= maxEjections || errs.odds() >= errorOdds):
		return say(Failing, "ejected after %d requests: it failed repeatedly, and %s did not", n, old)
	case clientErrs.provesHarm(clientErrorMargin, clientErrorOdds):
		return say(Failing, worse, old, n, "more 4xx responses")
	case slow:
		return say(Slow, worse, old, n, "slower responses")
	case n >= minRequests && requests < minRequests:
		return say(Undecided, "too few requests to %s to judge: %d of %d", old, requests, minRequests)
	case n < minRequests:
		return say(Undecided, "too few requests to judge: %d of %d", n, minRequests)
	case errs.cohorts() < minCohorts:
		return say(Undecided, "too few sessions to judge: about %d of %d", errs.cohorts(), minCohorts)
	case ejected:
		return say(Undecided, "may be worse than %s: ejected for consecutive failures", old)
	case errs.leansToHarm(errorMargin):
		return say(Undecided, "may be worse than %s: more errors, not yet conclusive", old)
	case clientErrs.leansToHarm(clientErrorMargin):
		return say(Undecided, "may be worse than %s: more 4xx responses, not yet conclusive", old)
	case leansSlow:
		return say(Undecided, "may be worse than %s: slower responses, not yet conclusive", old)
	case errs.canary.rate()+clientErrs.canary.rate() > 0.5:
		return say(Undecided, "cannot judge: most requests fail, and %s does no better", old)
	case errs.mayHideHarm() || clientErrs.mayHideHarm():
		return say(Undecided, "too few requests to judge: %d cannot rule out a higher failure rate than %s", n, old)
	}
	v.Outcome = Sound
	return v
}

// hasUnexplainedEjection reports whether the canary was ejected for failures in a row
// that neither a fault of both sides nor a broken client explains.
func hasUnexplainedEjection(t *Tally, errs comparison) bool {
	c, b := errs.canary, errs.baseline
	shared := t.Baseline.Outages+t.Baseline.Ejections > 0 || b.all == 0 || b.rate() > 0.01
	client := c.cohorts <= 3 || c.worst.bad >= 3 && c.worst.rate() > 3*c.rate()
	uneven := c.rate() <= 1.5*math.Sqrt(c.variance) // the other errors, too, come from a client or two
	return t.Canary.Ejections > 0 && !shared && !client && !uneven
}

func compareCounts(t *Tally, bad func(*Cohort) uint64) comparison {
	var canary, baseline [Cohorts]fraction
	for k := range Cohorts {
		c, b := &t.Canary.Cohorts[k], &t.Baseline.Cohorts[k]
		canary[k] = fraction{float64(bad(c)), float64(c.Attempts)}
		baseline[k] = fraction{float64(bad(b)), float64(b.Attempts)}
	}
	return comparison{newSample(&canary), newSample(&baseline)}
}

// compareLatency compares, for every bucket, the baseline's answers above it with the canary's answers that
// are slower still, by a bucket and by latencyMargin. repaired is the share of requests that only the baseline
// fails. Failures are often fast, so that share of its fast answers is left out.
func compareLatency(t *Tally, repaired float64) (proven, leans bool) {
	canary, baseline := tailsOf(&t.Canary), tailsOf(&t.Baseline)
	for bucket := range LatencyBuckets - 2 {
		if baseline[bucket] == baseline[bucket+1] {
			continue // an empty bucket shows no more than the one below it
		}
		slower := LatencyBucket(upperBound(bucket) + latencyMargin) // at least the next bucket
		var c, b [Cohorts]fraction
		for k := range Cohorts {
			above := float64(baseline[bucket+1][k])
			c[k] = fraction{float64(canary[slower+1][k]), float64(canary[0][k])}
			b[k] = fraction{above, max(above, float64(baseline[0][k])*(1-repaired))}
		}
		slow := comparison{newSample(&c), newSample(&b)}
		proven = proven || slow.provesHarm(slowMargin, slowOdds)
		leans = leans || slow.leansToHarm(slowMargin)
	}
	return proven, leans
}

// tailsOf counts, for each bucket and cohort, the answers in that bucket or a slower one.
func tailsOf(s *Side) (tails [LatencyBuckets + 1][Cohorts]uint64) {
	for bucket := LatencyBuckets - 1; bucket >= 0; bucket-- {
		for k := range Cohorts {
			tails[bucket][k] = tails[bucket+1][k] + s.Cohorts[k].Latency[bucket]
		}
	}
	return tails
}

func upperBound(bucket int) time.Duration {
	return time.Duration(float64(firstBound) * math.Sqrt(float64(uint64(1)<<bucket)))
}

// measure sums up all cohorts of a side. The p99 is the upper bound of its bucket.
func measure(s *Side) fsm.Measurement {
	var sum Cohort
	for k := range s.Cohorts {
		sum.add(&s.Cohorts[k])
	}
	m := fsm.Measurement{Requests: sum.Attempts, Errors: sum.Errors, ClientErrors: sum.ClientErrors}
	var answers, seen uint64
	for _, n := range sum.Latency {
		answers += n
	}
	for bucket, n := range sum.Latency {
		if seen += n; n > 0 && seen >= answers-answers/100 {
			m.P99 = fsm.Duration(upperBound(bucket).Round(10 * time.Microsecond))
			break
		}
	}
	return m
}

func failedShare(m fsm.Measurement) float64 {
	return fraction{float64(m.Errors + m.ClientErrors), float64(m.Requests)}.rate()
}

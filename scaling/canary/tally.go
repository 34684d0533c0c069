// Package canary judges a new version by what the proxies measure of it and of its baseline.
// It is pure: counts go in, a verdict comes out.
package canary

import (
	"math"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// Cohorts is the number of parts that sessions are hashed into. Requests without a session are spread evenly.
	Cohorts = 16
	// LatencyBuckets is the number of buckets of a latency histogram: two an octave, up to a minute.
	LatencyBuckets = 40
	firstBound     = 100 * time.Microsecond
)

// LatencyBucket returns the bucket that counts a duration.
func LatencyBucket(d time.Duration) int {
	return min(int(math.Ceil(2*math.Log2(float64(max(d, firstBound))/float64(firstBound)))), LatencyBuckets-1)
}

// Cohort counts the attempts of a part of the sessions.
type Cohort struct {
	Attempts uint64 `json:"attempts,omitempty"`
	// Errors are answers of class 5xx and attempts without a whole answer; ClientErrors are of class 4xx.
	Errors       uint64 `json:"errors,omitempty"`
	ClientErrors uint64 `json:"clientErrors,omitempty"`
	// Latency counts answers by the time until their head.
	Latency [LatencyBuckets]uint64 `json:"latency,omitzero"`
}

// Side is what was measured of the canaries, or of their baseline.
type Side struct {
	Cohorts [Cohorts]Cohort `json:"cohorts"`
	// Ejections counts how often a proxy ejected an instance for failures in a row, and Outages how often
	// because it refused connections or hung while its node was alive.
	Ejections uint64 `json:"ejections,omitempty"`
	Outages   uint64 `json:"outages,omitempty"`
}

// Tally is what proxies have measured of a group during one [fsm.TrafficSplit].
type Tally struct {
	Split    fsm.TrafficSplit `json:"split"`
	Canary   Side             `json:"canary"`
	Baseline Side             `json:"baseline"`
}

// Add adds the counts of another proxy.
func (t *Tally) Add(o *Tally) {
	t.Canary.add(&o.Canary)
	t.Baseline.add(&o.Baseline)
}

func (s *Side) add(o *Side) {
	s.Ejections += o.Ejections
	s.Outages += o.Outages
	for k := range s.Cohorts {
		s.Cohorts[k].add(&o.Cohorts[k])
	}
}

func (c *Cohort) add(o *Cohort) {
	c.Attempts += o.Attempts
	c.Errors += o.Errors
	c.ClientErrors += o.ClientErrors
	for k, n := range o.Latency {
		c.Latency[k] += n
	}
}

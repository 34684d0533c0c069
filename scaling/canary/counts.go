package canary

import (
	"math"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// part counts some attempts at one version. The numbers are not whole where intervals are weighted.
type part struct {
	Attempts float64 `json:"a,omitempty"`
	Errors   float64 `json:"e,omitempty"`
	// Timed counts the attempts whose latency is judged, and Buckets is the sum of their latency buckets.
	Timed   float64 `json:"t,omitempty"`
	Buckets float64 `json:"b,omitempty"`
}

// weights are the factors for the counts of attempts, and for those of timed attempts.
type weights struct{ attempts, timed float64 }

func unweighted() weights { return weights{attempts: 1, timed: 1} }

func (p *part) add(o part, w weights) {
	p.Attempts += o.Attempts * w.attempts
	p.Errors += o.Errors * w.attempts
	p.Timed += o.Timed * w.timed
	p.Buckets += o.Buckets * w.timed
}

func (p part) errors() fraction { return fraction{p.Errors, p.Attempts} }

// meanBucket has the mean latency bucket as its rate: the logarithm of the geometric mean.
func (p part) meanBucket() fraction { return fraction{p.Buckets, p.Timed} }

// counts is what was measured of one version.
type counts struct {
	part
	ClientErrors float64 `json:"c,omitempty"`
	// Latency counts the timed attempts by bucket. It ends with the last bucket that has any.
	Latency []float64 `json:"l,omitempty"`
	// Sessions divides the pinned attempts by cohort, and Nodes divides all by the node of their instance. Sums of
	// intervals fold the nodes into cohorts too.
	Sessions []part `json:"s,omitempty"`
	Nodes    []part `json:"n,omitempty"`
}

// grown returns a slice with at least n elements.
func grown[T any](s []T, n int) []T {
	if n <= len(s) {
		return s
	}
	return append(s, make([]T, n-len(s))...)
}

// count adds an attempt. Only successes are timed, because failures are often fast. A cold instance of the old
// version is timed too: its slowness can only excuse the new version.
func (c *counts) count(a *Attempt, bucket int) {
	one := part{Attempts: 1}
	switch {
	case a.Status == 0 || a.Status >= http.StatusInternalServerError:
		one.Errors = 1
	case a.Status >= http.StatusBadRequest:
		c.ClientErrors++
	case !a.IsNew || !a.IsCold:
		one.Timed, one.Buckets = 1, float64(bucket)
		c.Latency = grown(c.Latency, bucket+1)
		c.Latency[bucket]++
	}
	c.addPart(one, a)
}

// addPart adds to the total, and to the node and the cohort of an attempt.
func (c *counts) addPart(p part, a *Attempt) {
	c.part.add(p, unweighted())

	c.Nodes = grown(c.Nodes, a.Node+1)
	c.Nodes[a.Node].add(p, unweighted())

	if a.Affinity != Unpinned {
		c.Sessions = grown(c.Sessions, Cohorts)
		c.Sessions[a.Session%Cohorts].add(p, unweighted())
	}
}

// addTotals adds all but the division by sessions and nodes.
func (c *counts) addTotals(o *counts, w weights) {
	c.part.add(o.part, w)
	c.ClientErrors += o.ClientErrors * w.attempts

	latency := o.Latency[:min(len(o.Latency), LatencyBuckets)]
	c.Latency = grown(c.Latency, len(latency))
	for bucket, n := range latency {
		c.Latency[bucket] += n * w.timed
	}
}

func (c *counts) add(o *counts, w weights) {
	c.addTotals(o, w)
	c.Sessions = addParts(c.Sessions, o.Sessions, w)
	c.Nodes = addParts(c.Nodes, o.Nodes, w)
}

func addParts(sums, more []part, w weights) []part {
	sums = grown(sums, min(len(more), Cohorts))
	for k, p := range more {
		sums[k%Cohorts].add(p, w)
	}
	return sums
}

// onNode returns the attempts and errors on one node.
func (c *counts) onNode(node int) part {
	if node >= len(c.Nodes) {
		return part{}
	}
	return part{Attempts: c.Nodes[node].Attempts, Errors: c.Nodes[node].Errors}
}

func (c *counts) clientErrors() fraction { return fraction{c.ClientErrors, c.Attempts} }

// slowerThan counts the timed attempts above a bucket.
func (c *counts) slowerThan(bucket int) fraction {
	f := fraction{all: c.Timed}
	for _, n := range c.Latency[min(bucket+1, len(c.Latency)):] {
		f.bad += n
	}
	return f
}

// quantile is the upper bound of the bucket in which a share of the timed attempts is reached; 0 without any.
func (c *counts) quantile(share float64) time.Duration {
	var seen float64
	for bucket, n := range c.Latency {
		seen += n
		if n > 0 && seen >= share*c.Timed {
			return upperBound(bucket).Round(10 * time.Microsecond)
		}
	}
	return 0
}

func (c *counts) measurement() fsm.Measurement {
	whole := func(n float64) uint64 { return uint64(math.Round(n)) }
	return fsm.Measurement{
		Requests: whole(c.Attempts), Errors: whole(c.Errors), ClientErrors: whole(c.ClientErrors),
		P99: fsm.Duration(c.quantile(0.99)),
	}
}

// sampleOf leaves out the worst of some parts, by one of their rates.
func sampleOf(parts []part, rate func(part) fraction) sample {
	var cohorts [Cohorts]fraction
	for k, p := range parts {
		cohorts[k] = rate(p)
	}
	return newSample(&cohorts)
}

// pair has the counts of both versions.
type pair struct {
	New counts `json:"new,omitzero"`
	Old counts `json:"old,omitzero"`
}

func (p *pair) side(isNew bool) *counts {
	if isNew {
		return &p.New
	}
	return &p.Old
}

func (p *pair) add(o *pair) {
	p.New.add(&o.New, unweighted())
	p.Old.add(&o.Old, unweighted())
}

func (p *pair) hasBoth() bool { return p.New.Attempts > 0 && p.Old.Attempts > 0 }

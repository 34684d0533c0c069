package history

import (
	"maps"
	"time"

	"github.com/pacelinehq/paceline/routing/proxy"
)

// Flow is what came to a service or an instance within a step.
type Flow struct {
	Requests uint64 `json:"r"`
	Errors   uint64 `json:"e,omitempty"`
	// Latency has pairs of a bucket of [proxy.Count] and the answers in it, in the order
	// of the buckets: most are empty.
	Latency []uint64 `json:"l,omitempty"`
	// Failures counts by the name of a [proxy.Cause]; nil while nothing fails.
	Failures map[string]uint64 `json:"f,omitempty"`
}

// causeGRPC is the name of [proxy.Count.GRPCErrors] among the failures.
const causeGRPC = "grpc_error"

// since is the flow between two readings of a counter. One that has fallen has begun
// anew in between.
func since(before, now proxy.Count) Flow {
	if now.Requests < before.Requests {
		before = proxy.Count{}
	}
	f := Flow{Requests: now.Requests - before.Requests, Errors: now.Errors - min(before.Errors, now.Errors)}
	for k, n := range now.Latency {
		if n > before.Latency[k] {
			f.Latency = append(f.Latency, uint64(k), n-before.Latency[k])
		}
	}
	earlier := before.Failures
	for cause, n := range now.Failures {
		if n > earlier[cause] {
			f.Failures = addFailures(f.Failures, proxy.Cause(cause).String(), n-earlier[cause])
		}
	}
	if now.GRPCErrors > before.GRPCErrors {
		f.Failures = addFailures(f.Failures, causeGRPC, now.GRPCErrors-before.GRPCErrors)
	}
	return f
}

func addFailures(sums map[string]uint64, cause string, n uint64) map[string]uint64 {
	if sums == nil {
		sums = map[string]uint64{}
	}
	sums[cause] += n
	return sums
}

// Plus returns the sum of two flows.
func (f Flow) Plus(o Flow) Flow {
	sum := Flow{Requests: f.Requests + o.Requests, Errors: f.Errors + o.Errors, Failures: maps.Clone(f.Failures)}
	for cause, n := range o.Failures {
		sum.Failures = addFailures(sum.Failures, cause, n)
	}
	var buckets [proxy.LatencyBuckets]uint64
	for _, pairs := range [][]uint64{f.Latency, o.Latency} {
		for i := 0; i+1 < len(pairs); i += 2 {
			if k := pairs[i]; k < uint64(len(buckets)) { // a newer node may have more of them
				buckets[k] += pairs[i+1]
			}
		}
	}
	for k, n := range buckets {
		if n > 0 {
			sum.Latency = append(sum.Latency, uint64(k), n)
		}
	}
	return sum
}

// Quantile estimates the time that a share q of the answers did not exceed, linear
// within a bucket. It is false without answers.
func (f Flow) Quantile(q float64) (time.Duration, bool) {
	total := 0.0
	for i := 1; i < len(f.Latency); i += 2 {
		total += float64(f.Latency[i])
	}
	rank := q * total
	for i := 0; i+1 < len(f.Latency); i += 2 {
		bucket, n := int(f.Latency[i]), float64(f.Latency[i+1])
		if rank > n && i+2 < len(f.Latency) {
			rank -= n
			continue
		}
		lower, upper := time.Duration(0), proxy.LatencyBound(bucket)
		if bucket > 0 {
			lower = proxy.LatencyBound(bucket - 1)
		}
		return lower + time.Duration(float64(upper-lower)*min(rank/n, 1)), true
	}
	return 0, false
}

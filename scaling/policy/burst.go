package policy

import (
	"fmt"
	"math"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// BurstInterval is the time between two looks for a burst.
const BurstInterval = time.Second

const (
	// burstMargin is by how many standard deviations of random arrivals a burst exceeds the capacity.
	burstMargin = 2
	// longestWait bounds the expected queue: requests that would wait longer time out, or their clients give up.
	longestWait = 10 * time.Second
)

// ReactsToBursts reports whether a policy can grow a group between two evaluations: it tracks a metric that requests cause.
func ReactsToBursts(p *fsm.Policy) bool {
	return p.TracksLoad() && (p.Metric == "requests" || p.Metric == "cpu" || p.Metric == "inflight") && p.On()
}

// IsBurst reports whether the demand of one second exceeds what a group handles at its desired size, which counts
// the instances that are still starting. Only then is an extra evaluation worthwhile; see [ObserveBurst].
func IsBurst(b *fsm.Basis, demand fsm.Burst) bool {
	last, window := &b.Memory.Last, b.Scaling.Grow.Window
	if b.Legacy || last.Interval == 0 || b.Desired == 0 || b.Desired >= b.MaxSize || (window != nil && *window > 0) {
		return false
	}

	for _, p := range b.Policies {
		if isBurstFor(p, b, &last.Observation, demand) {
			return true
		}
	}
	return false
}

// ObserveBurst returns the observation of an extra evaluation, which counts only if [Decide] grows the group.
// All but the demand and the healthy instances is taken from the last regular one.
func ObserveBurst(b *fsm.Basis, at time.Time, serving int, demand fsm.Burst) fsm.Observation {
	last := &b.Memory.Last
	return fsm.Observation{
		At: at, Interval: last.Interval, Readings: last.Readings, Serving: serving, Weight: last.Weight, Startup: last.Startup,
		SlowScaleIn: last.SlowScaleIn, Shards: last.Shards, Sticky: last.Sticky, Idle: last.Idle, Hash: last.Hash,
		Burst: fsm.Burst{Requests: Round(demand.Requests), Waiting: Round(demand.Waiting)},
	}
}

func isBurstFor(p *fsm.Policy, b *fsm.Basis, o *fsm.Observation, demand fsm.Burst) bool {
	// Another metric is only inferred from the requests, so a queue has to confirm it.
	if !ReactsToBursts(p) || (p.Metric != "requests" && demand.Waiting < 1) {
		return false
	}

	// Requests in flight include the queue, which a trial has shown that instances do not shorten.
	if p.Metric == "inflight" && b.Memory.Last.Overload.Failures > 0 {
		return false
	}

	capacity := float64(b.Desired) * burstCapacity(p, b, o)
	if demand.Requests <= capacity {
		return false
	}

	// A queue is the excess of earlier seconds. Without it, the scatter would hide most bursts in a small group.
	excess := demand.Requests - capacity
	if b.Memory.Last.Overload.Failures == 0 {
		excess += demand.Waiting
	}
	return excess > burstMargin*math.Sqrt(demand.Requests)
}

// burstCapacity returns the requests per second that an instance handles, by a policy's target or by what an overload has shown.
func burstCapacity(p *fsm.Policy, b *fsm.Basis, o *fsm.Observation) float64 {
	stated, last := requestsPerInstance(p, o), &b.Memory.Last
	if last.Capacity.Requests == 0 {
		return stated
	}
	return min(stated, (&decider{Evaluation: *last}).learnedCapacity())
}

// requestsPerInstance converts a policy's target to requests per second, in the proportion of the last readings.
// It returns infinity if these do not tell.
func requestsPerInstance(p *fsm.Policy, o *fsm.Observation) float64 {
	each := p.Target
	if o.Weight > 0 {
		each *= o.Weight
	}
	if p.Metric == "requests" {
		return each
	}

	load, hasLoad := o.Reading(p.Metric)
	requests, hasRequests := o.Reading("requests")
	if !hasLoad || !hasRequests || requests.Partial || load.Total <= 0 || requests.Total < 1 {
		return math.Inf(1)
	}
	return each * requests.Total / load.Total
}

// decideBurst is the whole of an extra evaluation. Step policies have no part in it, and nothing is learned from it.
func (d *decider) decideBurst() {
	for _, p := range d.basis.Policies {
		switch {
		case !d.applies(p):
		case p.Schedule != nil: // its ceiling holds
			f := fsm.Finding{Policy: p.Name}
			d.schedule(p, &f)
			d.Findings = append(d.Findings, f)
		case isBurstFor(p, d.basis, &d.Observation, d.Burst):
			need := min(d.burstNeed(p), d.largestBurst())
			d.Findings = append(d.Findings, fsm.Finding{
				Policy: p.Name, Verdict: fsm.VerdictProposed, Size: max(d.From, d.sizeFor(need)), Load: Round(need * d.capacity(p)),
			})
		}
	}

	d.choose()
	d.limitToShards()
	d.restrain()
	d.limit()
	d.regretShrinking()
}

// burstNeed returns the instances that handle a burst, and work off within another start-up time
// the queue that will have built up when they serve. The queue at most doubles the need.
func (d *decider) burstNeed(p *fsm.Policy) float64 {
	each, arriving := burstCapacity(p, d.basis, &d.Observation), min(d.Burst.Requests, maxTotal)
	load := arriving * (1 + headroom)
	if d.basis.Memory.Last.Overload.Failures == 0 { // otherwise a trial has shown that instances do not shorten the queue
		startup, handled := d.Startup.Std().Seconds(), float64(max(d.Serving, 1))*each
		queue := min(d.Burst.Waiting+startup*max(0, arriving-handled), longestWait.Seconds()*handled)
		load += min(queue/max(startup, 1), arriving)
	}

	if p.Metric != "requests" { // the requests of the burst may be cheaper than the earlier ones
		return min(load/each, 2*float64(d.Serving))
	}
	return load / each
}

// burstText says what a policy made of a burst.
func (d *decider) burstText(f fsm.Finding) string {
	queued := ""
	if d.Burst.Waiting >= 1 {
		queued = fmt.Sprintf(" (%.0f queued)", d.Burst.Waiting)
	}
	return fmt.Sprintf("a burst of %s%s needs %s", amount("requests", rounded(d.Burst.Requests)), queued, format.Count(f.Size, "instance"))
}

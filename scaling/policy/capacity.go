package policy

import (
	"math"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// A learned capacity grows with the square of its age, so that the group finds out when its instances have become faster.
const (
	// tentativeDoubling applies if the overload may have ended by itself, and during a rollout.
	tentativeDoubling = 30 * time.Minute
	// provenDoubling applies if throughput rose in proportion, or two overloads agree. Each further one doubles it.
	provenDoubling, maxDoubling = 6 * time.Hour, 24 * time.Hour
	// forgetAfterDoublings is the age at which a capacity is dropped, in units of its DoublesAfter.
	forgetAfterDoublings = 4
)

// learnedCapacity returns the requests per second that an instance is assumed to handle; infinity if nothing was learned.
func (d *decider) learnedCapacity() float64 {
	if d.Capacity.Requests == 0 {
		return math.Inf(1)
	}
	age := d.capacityAge()
	return d.Capacity.Requests * (1 + age*age)
}

func (d *decider) capacityAge() float64 {
	return d.At.Sub(time.Unix(d.Capacity.At, 0)).Abs().Seconds() / max(d.Capacity.DoublesAfter.Std().Seconds(), 1)
}

// capacityFactor returns by how much a policy multiplies its load because instances handle less than its target.
func (d *decider) capacityFactor(p *fsm.Policy) float64 {
	if p.Metric != "requests" {
		return 1
	}
	return max(1, d.capacity(p)/d.learnedCapacity())
}

// statedCapacity returns the lowest target of the policies on requests; infinity if there is none.
func (d *decider) statedCapacity() float64 {
	least := math.Inf(1)
	for _, p := range d.basis.Policies {
		if p.Metric == "requests" && d.tracksNow(p) {
			least = min(least, d.capacity(p))
		}
	}
	return least
}

// learnCapacity keeps the capacity that trials have measured, once they have ended an overload. It is
// never below what an instance handles now, so it cannot justify more than the present size and its headroom.
func (d *decider) learnCapacity() {
	measured := max(d.Overload.PerInstance, d.traffic.arriving/float64(max(d.Serving, 1)))
	doubling := tentativeDoubling
	switch known := d.Capacity; {
	case d.RollingOut:
	case isSimilar(known.Requests, measured) && known.At < d.Overload.Since:
		doubling = confirmedDoubling(known)
	case isSimilar(known.Requests, measured): // the same overload has flared up again
		doubling = known.DoublesAfter.Std()
	case d.Overload.Proportional:
		doubling = provenDoubling
	}

	d.Capacity = fsm.LearnedCapacity{}
	if measured > 0 && measured < (1-noticeable)*d.statedCapacity() {
		d.Capacity = fsm.LearnedCapacity{Requests: Round(measured), At: d.At.Unix(), DoublesAfter: fsm.Duration(doubling)}
	}
}

// learnTentatively keeps a capacity when no trial can claim the end of an overload, as when instances failed
// in the middle of it. It only lowers what is assumed: once, and again when more instances serve.
func (d *decider) learnTentatively() {
	o := &d.Overload
	if d.Capacity.At > o.LastAt && d.Serving <= d.basis.Memory.Last.Serving {
		return
	}

	// On so little evidence, the capacity may hold the present size, but not raise it.
	least := d.traffic.arriving * (1 + headroom) / float64(d.Serving)
	measured := max(o.PerInstance, perInstance(o.Before), perInstance(o.After), least)
	if measured == 0 || measured >= (1-noticeable)*min(d.statedCapacity(), d.learnedCapacity()) {
		return
	}

	doubling := fsm.Duration(tentativeDoubling)
	if isSimilar(d.Capacity.Requests, measured) {
		doubling = d.Capacity.DoublesAfter
	}
	d.Capacity = fsm.LearnedCapacity{Requests: Round(measured), At: d.At.Unix(), DoublesAfter: doubling}
}

func (d *decider) hasDeliveryTimeouts() bool {
	return d.Rules >= rulesOfPinnedLoad && d.DeliveryTimeouts
}

// noteDistortion marks an overload whose throughput says nothing about the capacity per instance, and drops what it has
// taught so far. Deliveries that hang occupy workers before their first timeout, and idle instances lower the mean.
func (d *decider) noteDistortion() {
	o := &d.Overload
	// A new instance may be idle for one evaluation, before its first sessions arrive.
	staysPinned := d.traffic.lasts && leavesInstancesIdle(d.basis.Memory.Last.ShardLimit) && d.loadedInstances() < d.Serving
	if o.State == "" || !(staysPinned || d.hasDeliveryTimeouts()) {
		return
	}

	o.Distorted = true
	d.forgetCapacitySince(o.Since)
}

// forgetCapacitySince drops a capacity that was learned at or after a time, in seconds of Unix time.
func (d *decider) forgetCapacitySince(since int64) {
	if d.Capacity.At >= since {
		d.Capacity = fsm.LearnedCapacity{}
	}
}

func confirmedDoubling(c fsm.LearnedCapacity) time.Duration {
	return min(max(2*c.DoublesAfter.Std(), provenDoubling), maxDoubling)
}

// confirmsCapacity reports whether a group that has shrunk on a fading capacity begins to queue at the measured one.
func (d *decider) confirmsCapacity(handled float64) bool {
	measured := d.Capacity.Requests
	isQueueing := !d.traffic.overloaded && min(d.traffic.waiting, waitingAt(&d.basis.Memory.Last.Observation)) >= 1
	return isQueueing && d.learnedCapacity() > (1+headroom)*measured && handled > 0.95*measured && isSimilar(handled, measured)
}

// reviseCapacity drops a learned capacity that has faded, raises one that the instances have clearly exceeded,
// and renews one that they confirm.
func (d *decider) reviseCapacity() {
	if d.Capacity.Requests == 0 {
		return
	}

	assumed := d.learnedCapacity()
	handled := d.traffic.completed / float64(max(d.Serving, d.basis.Memory.Last.Serving, 1))
	tentative := fsm.LearnedCapacity{Requests: Round(max(assumed, handled)), At: d.At.Unix(), DoublesAfter: fsm.Duration(tentativeDoubling)}
	switch {
	case d.capacityAge() > forgetAfterDoublings:
		d.Capacity = fsm.LearnedCapacity{}
	case d.Serving > 0 && handled > similarWithin*assumed:
		d.Capacity = tentative
	case d.RollingOut && d.Capacity.DoublesAfter != tentative.DoublesAfter: // the new version may be faster
		d.Capacity = tentative
	case !d.RollingOut && !d.hasDeliveryTimeouts() && d.confirmsCapacity(handled):
		d.Capacity = fsm.LearnedCapacity{Requests: Round(handled), At: d.At.Unix(), DoublesAfter: fsm.Duration(confirmedDoubling(d.Capacity))}
	}
}

// sizeForCapacity returns the size that the requests need at the learned capacity, in a group that scales on
// other metrics. Policies on requests allow for that capacity themselves. With only step policies it holds the size, but does not raise it.
func (d *decider) sizeForCapacity() (size int, ok bool) {
	if d.Capacity.Requests == 0 || !math.IsInf(d.statedCapacity(), 1) || !slices.ContainsFunc(d.basis.Policies, d.growsOnMetric) {
		return 0, false
	}

	var buffer [fsm.RecentSamples]float64
	recent := recentOf(d.basis.Memory.AppendTotals(buffer[:0], "requests", &d.Observation))
	load := max(recent.level(0)*(1+headroom)+d.rise(&recent), slices.Max(recent[:]))
	size = d.sizeFor(load / d.learnedCapacity())
	if !slices.ContainsFunc(d.basis.Policies, d.tracksNow) { // step policies have no window that would even out the requests
		size = min(size, d.From)
	}
	return size, true
}

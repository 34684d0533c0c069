package policy

import (
	"math"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Some services always have timeouts, such as long polls. Their share varies by chance, which must
// neither begin a trial nor make one look like a success.
const (
	// timeoutShare is the share of the requests that must time out in an overloaded group.
	timeoutShare = 0.1
	// trialTimeoutShare is the share below which a trial must bring them.
	trialTimeoutShare = timeoutShare / 4
	// Timeouts have ended after so many requests without them, or after this time.
	calmRequests, calmTime = 100, 45 * time.Second
	// Timeouts are usual for a service if they last this long and stay below this share.
	usualAfter, usualTimeoutShare = 30 * time.Minute, 1.0 / 3
	// Timeouts alone begin a trial only if each instance gets a request in this time.
	quietSpan = 5 * time.Second
)

// timesOut reports whether enough requests time out to begin an overload, or to continue the last one.
func (d *decider) timesOut(t *traffic) bool {
	if t.arriving == 0 {
		return false
	}

	share := t.timedOut / t.arriving
	switch state := d.basis.Memory.Last.Overload.State; {
	case state == "" || state == fsm.OverloadObserved:
		requests := t.arriving * d.interval()
		chance := 2*math.Sqrt(timeoutShare*(1-timeoutShare)/requests) + 0.5/requests
		return share >= timeoutShare+chance
	case state == fsm.OverloadTrial && !d.hadQueue():
		return share >= trialTimeoutShare
	}
	return share >= timeoutShare
}

// hadQueue reports whether requests queued in the last evaluation.
func (d *decider) hadQueue() bool {
	last := &d.basis.Memory.Last
	requests, _ := last.Reading("requests")
	return isQueue(waitingAt(&last.Observation), requests.Total, last.Serving)
}

// hasClearlyEnded reports whether the absence of overload is more than chance.
func (d *decider) hasClearlyEnded() bool {
	calm := time.Duration(d.At.Unix()-d.Overload.LastAt) * time.Second
	return d.hadQueue() || calm >= calmTime || calm.Seconds()*d.traffic.arriving >= calmRequests
}

// isTooQuietForTrial reports whether nothing queues, and an instance gets less than one request in quietSpan. Its
// timeouts are then hardly for lack of instances, and so few responses would let chance pass for a gain.
func (d *decider) isTooQuietForTrial() bool {
	t := &d.traffic
	return !isQueue(t.waiting, t.arriving, d.Serving) && t.arriving*quietSpan.Seconds() < float64(d.Serving)
}

// floor returns the size below which the overload lets no policy shrink the group. If its timeouts
// are usual for the service and instances do not help, that size follows the requests down.
func (d *decider) floor() int {
	o, t := &d.Overload, &d.traffic
	if t.overloaded && d.hasIdleInstance() { // one idle instance stays, for new sessions
		return max(o.Floor, d.limitOfSessions().size)
	}

	isOld := o.Failures > 0 && d.At.Sub(time.Unix(o.Since, 0)) >= usualAfter
	isMild := t.known && !isQueue(t.waiting, t.arriving, d.Serving) && t.timedOut < usualTimeoutShare*t.arriving
	if !isOld || !isMild || o.BaseThroughput == 0 {
		return o.Floor
	}
	return min(o.Floor, ceil(float64(o.BaseSize)*t.arriving/o.BaseThroughput))
}

package fsm

import (
	"slices"
	"time"
)

// CurrentRules is the version of the autoscaler's rules that came with [LevelOperations]; see [Evaluation.Rules].
// Programs may depend on its value, so it stays although later levels have newer versions.
const CurrentRules = 1

// OverloadState is what the autoscaler is doing about an overload.
type OverloadState string

// The states of an overload.
//
//	observed ──► trial ──► helped ──► trial …
//	               └─────► undone ──► trial …, after a back-off
const (
	// OverloadObserved has no trial: it has only just begun, or the group cannot grow.
	OverloadObserved OverloadState = "observed"
	// OverloadTrial has added instances, and measures whether throughput rises.
	OverloadTrial OverloadState = "trial"
	// OverloadHelped keeps the instances of its last trial.
	OverloadHelped OverloadState = "helped"
	// OverloadUndone has removed the instances of its last trial, and backs off.
	OverloadUndone OverloadState = "undone"
)

// Overload is a period in which a group's requests keep waiting or timing out. Times are in seconds of Unix time.
type Overload struct {
	// State is "observed", "trial", "helped" or "undone".
	State OverloadState `json:"state,omitempty"`
	// Since and LastAt are the first and the latest evaluation that found the group overloaded.
	Since  int64 `json:"since,omitempty"`
	LastAt int64 `json:"lastAt,omitempty"`
	// BaseSize is the desired size at which the overload began, and BaseThroughput the responses per second before its first trial.
	BaseSize       int     `json:"baseSize,omitempty"`
	BaseThroughput float64 `json:"baseThroughput,omitempty"`
	// Floor is the size below which the group does not shrink: BaseSize, or that of the last trial that helped.
	Floor int `json:"floor,omitempty"`
	// TrialSize is the desired size of the latest trial, and TrialAt when it began or, if it was undone, ended.
	TrialSize int   `json:"trialSize,omitempty"`
	TrialAt   int64 `json:"trialAt,omitempty"`
	// Before and After are the throughput without and with the instances of the latest trial.
	Before Throughput `json:"before,omitzero"`
	After  Throughput `json:"after,omitzero"`
	// Failures is the number of consecutive trials that were undone, and RetryAt when the next one may begin.
	Failures int   `json:"failures,omitempty"`
	RetryAt  int64 `json:"retryAt,omitempty"`
	// PerInstance is the responses per second of one overloaded instance, according to the trials that helped.
	PerInstance float64 `json:"perInstance,omitempty"`
	// Proportional is true if a trial raised throughput in proportion to the instances that it added.
	Proportional bool `json:"proportional,omitempty"`
	// Distorted is true if the throughput says nothing about the capacity per instance: deliveries have timed out,
	// the load could not move to all instances, or the cause was a slowdown that has ended.
	Distorted bool `json:"distorted,omitempty"`
	// InFlight is the number of requests in flight just before the instances of the latest trial served, if many of them waited.
	InFlight float64 `json:"inFlight,omitempty"`
	// GainSince is since when every evaluation has found far more throughput than an undone trial did.
	GainSince int64 `json:"gainSince,omitempty"`
}

// Pace is the best throughput and response time of a group's last minutes without an overload.
type Pace struct {
	// Requests is the successful responses per second, and Seconds the mean response time.
	Requests float64 `json:"requests,omitempty"`
	Seconds  float64 `json:"seconds,omitempty"`
	// SlowedAt is when an overload began in which the group completed fewer requests than this, in seconds of Unix time.
	// It is present until the group has its pace back, or that overload has no effect left.
	SlowedAt int64 `json:"slowedAt,omitempty"`
}

// Throughput is a measurement of an overloaded group at one size.
type Throughput struct {
	// Serving is the number of healthy instances.
	Serving int `json:"serving,omitempty"`
	// Rate is the mean number of responses per second, and Seconds the length of the measurement.
	Rate    float64 `json:"rate,omitempty"`
	Seconds float64 `json:"seconds,omitempty"`
}

// LearnedCapacity is the capacity per instance that an overload has shown.
type LearnedCapacity struct {
	// Requests is the capacity in requests per second.
	Requests float64 `json:"requests,omitempty"`
	// At is when it was measured, in seconds of Unix time.
	At int64 `json:"at,omitempty"`
	// DoublesAfter is the age at which the assumed capacity has grown to twice Requests.
	DoublesAfter Duration `json:"doublesAfter,omitzero"`
}

// UndoesTrial reports whether this is the evaluation that has found a trial useless.
func (e *Evaluation) UndoesTrial() bool {
	return e.Overload.State == OverloadUndone && e.Overload.TrialAt == e.At.Unix()
}

// RecentOverload returns the overload if it was last found within a given time, or within three intervals; otherwise zero.
func (e *Evaluation) RecentOverload(now time.Time, within time.Duration) Overload {
	if now.Sub(time.Unix(e.Overload.LastAt, 0)) > max(within, 3*e.Interval.Std()) {
		return Overload{}
	}
	return e.Overload
}

// withRequests adds the requests to the loads after an evaluation, if a learned capacity needs them and no policy tracks them.
func (m *Memory) withRequests(loads []RecentLoad, e *Evaluation) []RecentLoad {
	if e.Capacity.Requests == 0 || slices.ContainsFunc(loads, func(l RecentLoad) bool { return l.Metric == "requests" }) {
		return loads
	}
	return append(loads, RecentLoad{Metric: "requests", Totals: m.AppendTotals(nil, "requests", &e.Observation)})
}

// overload defines the format of an evaluation's overload and learned capacity, which most groups lack.
func (p *packer) overload(e *Evaluation) {
	o, c := &e.Overload, &e.Capacity
	p.record(&c.Requests, &c.At, &c.DoublesAfter, (*string)(&o.State), &o.Since, &o.LastAt, &o.BaseSize, &o.Floor,
		&o.Before.Serving, &o.Before.Rate, &o.Before.Seconds, &o.BaseThroughput, &o.TrialSize, &o.TrialAt,
		&o.After.Serving, &o.After.Rate, &o.After.Seconds, &o.PerInstance, &o.Proportional, &o.Failures, &o.RetryAt, &o.Distorted,
		&o.InFlight, &o.GainSince)
}

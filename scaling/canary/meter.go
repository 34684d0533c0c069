package canary

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

// WarmUp is how long after it became healthy an instance is cold: its latency does not count against its version.
const WarmUp = 30 * time.Second

// The windows over which traffic is judged. The short ones keep a good past from diluting recent harm, and the long
// one finds harm in little traffic.
const (
	shortWindow  = 10 * time.Second
	mediumWindow = 40 * time.Second
	longWindow   = 2 * time.Minute
	// sampleWindow is for harm that takes a whole comparison to prove: on one node, or to a few requests.
	sampleWindow = 3 * time.Minute
)

// The places of the windows in a reading.
const (
	short = iota
	medium
	long
	numWindows
)

var windows = [numWindows]time.Duration{shortWindow, mediumWindow, longWindow}

// Affinity says why an attempt went to its instance.
type Affinity uint8

// The affinities.
const (
	// Unpinned attempts go where the balancer sends them, so each is an observation of its own.
	Unpinned Affinity = iota
	// Pinned attempts follow their session or client, whose version was chosen at random.
	Pinned
	// Established attempts belong to a session that has moved, or began while one version served alone. The versions
	// get different kinds of those, so only a failure of most of them counts.
	Established
)

// Attempt is one request to an instance of one of the compared versions.
type Attempt struct {
	// IsNew says that the instance runs the new version, and IsCold that it is within its [WarmUp].
	IsNew, IsCold bool
	// Began and Ended are times of the proxy's monotonic clock. An attempt ends with the head of its response.
	Began, Ended time.Duration
	// Status is that of the response, or 0 if there was none.
	Status int
	// Node is a number from 0 on for the instance's node, the same in all proxies. See [Meter.NameNodes].
	Node     int
	Affinity Affinity
	// Session is a hash of the session or client, unless the attempt is [Unpinned].
	Session uint64
}

// Meter collects the attempts of one proxy during a [fsm.Comparison]. It is not safe for concurrent use.
type Meter struct {
	comparison fsm.Comparison
	// comparable and established book attempts when they began, so that a timeout meets the attempts that were sent
	// beside it. completed books all of them when they ended.
	comparable, established, completed timeline
	// gap books the requests that failed while neither version had an instance.
	gap   timeline
	nodes []string
	// allNodes numbers the nodes in a reading: the present nodes, and then those that have left.
	allNodes []string

	lifetime, past counts
	isPastClosed   bool // the old version has left once

	newInstances, oldInstances int
	hasNewServed               bool          // the new version has had an instance
	bothSince                  time.Duration // since when both versions have instances
	oldColdUntil               time.Duration // until when the short window has attempts at cold old instances
}

// NewMeter returns an empty meter.
func NewMeter(c fsm.Comparison) *Meter { return &Meter{comparison: c} }

// RememberOld adds responses that old instances gave before the comparison: their numbers, and how many of them took
// up to each latency.
func (m *Meter) RememberOld(total fsm.Measurement, latencies map[time.Duration]uint64) {
	c := &m.lifetime
	c.Attempts += float64(total.Requests)
	c.Errors += float64(total.Errors)
	c.ClientErrors += float64(total.ClientErrors)

	for latency, n := range latencies {
		bucket := LatencyBucket(latency)
		c.Latency = grown(c.Latency, bucket+1)
		c.Latency[bucket] += float64(n)
		c.Timed += float64(n)
	}
}

// NameNodes says which nodes the numbers in later attempts stand for. Only named nodes are judged one by one.
// The meter keeps the slice.
func (m *Meter) NameNodes(now time.Duration, names []string) {
	if slices.Equal(names, m.nodes) {
		return
	}

	left := slices.DeleteFunc(m.allNodes, func(name string) bool { return slices.Contains(names, name) })
	m.nodes, m.allNodes = names, slices.Concat(names, left)
	m.comparable.cut(now, names)
	m.established.cut(now, names)
	m.completed.cut(now, names)
}

// Reroute must be called whenever the versions' shares may change, as when an instance comes, goes or is ejected.
// The numbers are those of the instances that serve, ejected ones included.
func (m *Meter) Reroute(now time.Duration, newInstances, oldInstances int) {
	if m.newInstances == 0 || m.oldInstances == 0 {
		m.bothSince = now
	}
	if oldInstances == 0 && m.past.Attempts > 0 {
		m.isPastClosed = true
	}
	m.newInstances, m.oldInstances = newInstances, oldInstances
	m.hasNewServed = m.hasNewServed || newInstances > 0

	m.comparable.cut(now, m.nodes)
	m.established.cut(now, m.nodes)
}

// Record counts an attempt.
func (m *Meter) Record(a Attempt) {
	bucket := LatencyBucket(a.Ended - a.Began)
	m.begunWith(&a).count(&a, bucket)
	m.completed.at(a.Ended, true, m.nodes).side(a.IsNew).count(&a, bucket)
	if a.IsNew {
		return
	}

	if !m.isPastClosed {
		m.past.count(&a, bucket)
	}
	if a.IsCold {
		m.oldColdUntil = a.Ended + shortWindow
	}
}

// RecordBrokenBody turns an attempt that was counted as a success into an error: its body broke off, or its trailers say so.
func (m *Meter) RecordBrokenBody(a Attempt) {
	broken := part{Errors: 1}
	m.begunWith(&a).addPart(broken, &a)
	m.completed.at(a.Ended, true, m.nodes).side(a.IsNew).addPart(broken, &a)
	if !a.IsNew && !m.isPastClosed {
		m.past.addPart(broken, &a)
	}
}

// RecordRefusal makes an attempt that was counted as a success count like a 4xx response too.
func (m *Meter) RecordRefusal(a Attempt) {
	m.begunWith(&a).ClientErrors++
	m.completed.at(a.Ended, true, m.nodes).side(a.IsNew).ClientErrors++
	if !a.IsNew && !m.isPastClosed {
		m.past.ClientErrors++
	}
}

// RecordUnserved counts a request that found no instance. It can raise a suspicion, but proves nothing. The gap
// before the first new instance, as in a group that stops before it starts, is not the version's fault.
func (m *Meter) RecordUnserved(now time.Duration) {
	if m.oldInstances > 0 || !m.hasNewServed {
		return
	}

	line := &m.completed
	if m.newInstances == 0 {
		line = &m.gap
	}
	line.at(now, true, m.nodes).New.part.add(part{Attempts: 1, Errors: 1}, unweighted())
}

// begunWith returns the counts of the attempts that began together with one.
func (m *Meter) begunWith(a *Attempt) *counts {
	line := &m.comparable
	if a.Affinity == Established {
		line = &m.established
	}

	i := line.at(a.Began, false, m.nodes)
	if a.IsNew && a.IsCold {
		i.hasColdNew = true
	}
	return i.side(a.IsNew)
}

// Read returns what the meter has counted within the windows that end now.
func (m *Meter) Read(now time.Duration) *Reading {
	r := &Reading{Comparison: m.comparison}
	e := &r.evidence
	concurrent, established := m.comparable.numberedBy(m.allNodes), m.established.numberedBy(m.allNodes)
	for k, length := range windows {
		e.Concurrent[k] = concurrent.since(now - length).strata()
		e.Established[k] = established.since(now - length).strata()
		e.Completed[k] = m.completed.since(now - length).total()
		e.Gap[k] = m.gap.since(now - length).total().New.Attempts
	}

	e.NewInstances, e.OldInstances = m.newInstances, m.oldInstances
	if e.hasBoth() {
		e.Present = concurrent.since(max(m.bothSince, now-longWindow)).strata()
		e.Warm = concurrent.since(max(m.bothSince, now-sampleWindow)).warm().strata()
	}
	e.Nodes = m.readNodes(now)
	e.IsOldCold = now < m.oldColdUntil
	e.Lifetime.addTotals(&m.lifetime, unweighted())
	e.Past.addTotals(&m.past, unweighted())
	return r
}

// Reading is what one or more proxies have measured during a comparison. Its size does not grow with the traffic.
type Reading struct {
	Comparison fsm.Comparison
	// Shards is nil except during a rollout of a group that routes by shard.
	Shards *shardtrial.Reading
	// Alarms is nil unless the group has durable keys. Nothing else in a reading counts their alarms.
	Alarms *shardtrial.Reading
	// Questions is nil likewise. It has other keys' questions apart from the requests, among which they count too.
	Questions *shardtrial.Reading

	evidence evidence
}

// evidence is the content of a reading. Nodes send it to each other, so its JSON names never change.
type evidence struct {
	// Concurrent and Established have the attempts that began while both versions had some, by window.
	Concurrent  [numWindows]strata `json:"concurrent,omitzero"`
	Established [numWindows]strata `json:"established,omitzero"`
	// Present is Concurrent since both versions last came to serve together; empty if they do not now.
	Present strata `json:"present,omitzero"`
	// Warm is like Present, but longer, and without the intervals in which a new instance was cold.
	Warm strata `json:"warm,omitzero"`
	// Nodes has the errors on each node, by its name.
	Nodes map[string]*nodeEvidence `json:"nodes,omitempty"`
	// Completed has all attempts that ended within each window.
	Completed [numWindows]pair `json:"completed,omitzero"`
	// Gap counts the requests that failed within each window while neither version had an instance.
	Gap [numWindows]float64 `json:"gap,omitzero"`
	// Past is the old version from the start of the comparison until it first left, and Lifetime its instances before that.
	Past     counts `json:"past,omitzero"`
	Lifetime counts `json:"lifetime,omitzero"`

	NewInstances int  `json:"newInstances,omitempty"`
	OldInstances int  `json:"oldInstances,omitempty"`
	IsOldCold    bool `json:"isOldCold,omitempty"`
	// NewInFlight and OldInFlight are the requests that have not ended.
	NewInFlight int `json:"newInFlight,omitempty"`
	OldInFlight int `json:"oldInFlight,omitempty"`
}

func (e *evidence) hasBoth() bool { return e.NewInstances > 0 && e.OldInstances > 0 }

// AddInFlight adds the requests that are in flight to an instance of the new or the old version.
func (r *Reading) AddInFlight(isNew bool, requests int) {
	if isNew {
		r.evidence.NewInFlight += requests
	} else {
		r.evidence.OldInFlight += requests
	}
}

// Add adds the reading of another proxy. It ignores one of another comparison, as from a node that is behind.
func (r *Reading) Add(other *Reading) {
	if other == nil || other.Comparison != r.Comparison {
		return
	}

	if other.Shards != nil {
		r.Shards = cmp.Or(r.Shards, &shardtrial.Reading{})
		r.Shards.Add(other.Shards)
	}
	if other.Alarms != nil {
		r.Alarms = cmp.Or(r.Alarms, &shardtrial.Reading{})
		r.Alarms.Add(other.Alarms)
	}
	if other.Questions != nil {
		r.Questions = cmp.Or(r.Questions, &shardtrial.Reading{})
		r.Questions.Add(other.Questions)
	}

	e, o := &r.evidence, &other.evidence
	for k := range numWindows {
		e.Concurrent[k].add(&o.Concurrent[k])
		e.Established[k].add(&o.Established[k])
		e.Completed[k].add(&o.Completed[k])
		e.Gap[k] += o.Gap[k]
	}
	e.Present.add(&o.Present)
	e.Warm.add(&o.Warm)
	e.addNodes(o)
	e.Past.addTotals(&o.Past, unweighted())
	e.Lifetime.addTotals(&o.Lifetime, unweighted())

	e.NewInstances = max(e.NewInstances, o.NewInstances)
	e.OldInstances = max(e.OldInstances, o.OldInstances)
	e.IsOldCold = e.IsOldCold || o.IsOldCold
	e.NewInFlight += o.NewInFlight
	e.OldInFlight += o.OldInFlight
}

// readingJSON is the encoding of a [Reading]. It points into one.
type readingJSON struct {
	Comparison *fsm.Comparison     `json:"comparison"`
	Evidence   *evidence           `json:"evidence"`
	Shards     *shardtrial.Reading `json:"shards,omitempty"`
	Alarms     *shardtrial.Reading `json:"alarms,omitempty"`
	Questions  *shardtrial.Reading `json:"questions,omitempty"`
}

// MarshalJSON implements [json.Marshaler].
func (r *Reading) MarshalJSON() ([]byte, error) {
	return json.Marshal(readingJSON{&r.Comparison, &r.evidence, r.Shards, r.Alarms, r.Questions})
}

// UnmarshalJSON implements [json.Unmarshaler].
func (r *Reading) UnmarshalJSON(data []byte) error {
	decoded := readingJSON{Comparison: &r.Comparison, Evidence: &r.evidence}
	err := json.Unmarshal(data, &decoded)
	r.Shards, r.Alarms, r.Questions = decoded.Shards, decoded.Alarms, decoded.Questions
	return err
}

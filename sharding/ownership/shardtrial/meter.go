package shardtrial

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// cohorts is the number of parts into which keys are hashed. One key can make only one of them fail.
	cohorts = 16
	// maxOwners bounds a reading. It has the newest instances, which are the ones on trial.
	maxOwners = 16
	// firstOutcomes is how many outcomes of each cohort a proxy counts after a hand-back. Later ones could be those of
	// an outage that has ended.
	firstOutcomes = 3
	// present is the moment of a reading. Earlier moments are smaller, and still above 0.
	present = moment(100 * 365 * 24 * time.Hour)
)

// moment is a point in time, or 0 for never. Proxies share no clock, so a reading's moments count back from [present].
type moment time.Duration

func momentOf(monotonic time.Duration) moment { return present + moment(monotonic) }

// inReading converts a meter's moment for a reading that is made now.
func (m moment) inReading(now time.Duration) moment {
	if m == 0 {
		return 0
	}
	return m - moment(now)
}

// earlier returns the first of two moments that have happened.
func earlier(a, b moment) moment {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// streak is how the last requests for the keys of one cohort have ended.
type streak struct {
	Served moment `json:"s,omitempty"`
	Failed moment `json:"f,omitempty"`
	// Failures counts the failures since Served, and Since is when the first of those requests began.
	Failures int    `json:"n,omitempty"`
	Since    moment `json:"b,omitempty"`
	// Key is the hash of the only key that counts, in a meter of alarms. See [NewAlarmMeter].
	Key uint64 `json:"k,omitempty"`
}

// record has the streaks of an instance, or of several.
type record struct {
	Keys [cohorts]streak `json:"keys,omitzero"`
	// IsAsked is set if the instance runs, and has had a request.
	IsAsked bool `json:"isAsked,omitempty"`

	// silentSince is when the first request began that was refused or abandoned since the last success.
	silentSince moment
	// before has each streak as it was before its last success, which trailers can turn into a failure.
	before [cohorts]streak
}

// outcomes counts requests.
type outcomes struct {
	Served int `json:"s,omitempty"`
	Failed int `json:"f,omitempty"`
}

// Attempt is a request to the owner of a shard.
type Attempt struct {
	// Instance is the owner's ID, and IsNew is set if it runs the new version.
	Instance string
	IsNew    bool
	// Epoch is the owner's epoch, and Key a hash of the request's key.
	Epoch, Key uint64
	// Began and Ended are times of the proxy's monotonic clock.
	Began, Ended time.Duration
	// Work is set only in the meter of alarms.
	Work Work
}

// Work tells apart the kinds of scheduled work, which share the meter of alarms.
type Work uint8

// The kinds of scheduled work. A task's result counts as a task.
const (
	Alarm Work = iota
	Message
	Task
	Closing
)

// Meter collects the attempts of one proxy during one comparison of versions. It is not safe for concurrent use.
type Meter struct {
	counts    Reading
	began     time.Duration
	handBack  uint64 // the lowest epoch of a shard that was handed back; 0 before a hand-back
	hasServed bool   // a client may have got a success from the new version
	isSealed  bool
	lastAsked int64 // the newest [fsm.Shard.Asked] of the new version's shards
	// unsealedAt is when the seal was last lifted. The leader may still act on a reading from before.
	unsealedAt time.Duration
}

// NewMeter returns an empty meter.
func NewMeter(now time.Duration) *Meter {
	return &Meter{counts: Reading{New: map[string]*record{}}, began: now}
}

// NewAlarmMeter returns an empty meter for the alarms of durable keys. A failed alarm is delivered again and again, so the
// last outcome of a cohort would say little about most of its keys. Each cohort therefore follows one key, the one with
// the lowest hash. These keys are an even sample, on which all proxies agree.
//
// last is the meter of the version's previous try, or nil. The old version may get no more alarms, so its outcomes stay.
func NewAlarmMeter(now time.Duration, last *Meter) *Meter {
	m := NewMeter(now)
	m.counts.OfAlarms = true
	if last != nil {
		m.counts.Old = last.counts.Returned
		m.counts.Failed = last.counts.Failed // the verdict may be that of the first try
	}
	return m
}

// Renew returns an empty meter for the next try of the same version. It inherits the knowledge that nothing was served.
func (m *Meter) Renew(now time.Duration) *Meter {
	if m == nil || !m.isSealed || m.hasServed {
		return NewMeter(now)
	}
	return NewMeter(m.began)
}

// Miss notes that requests may pass the node without this meter, so that it cannot know what the new version has served.
func (m *Meter) Miss() { m.hasServed = true }

// HandBack notes that shards are handed back since a time. shards are those that the new version still owns. Once all of
// them are asked for, the proxy sends it no more requests. If it has served nothing, the meter is then sealed: see [Meter.Serve].
func (m *Meter) HandBack(now time.Duration, since time.Time, shards []fsm.Shard) {
	m.handBack = uint64(since.UnixMilli())
	isComplete := true
	for _, shard := range shards {
		isComplete = isComplete && shard.Next != ""
		m.lastAsked = max(m.lastAsked, shard.Asked)
	}

	if m.isSealed && !isComplete {
		m.unsealedAt = now
	}
	m.isSealed = isComplete && (m.isSealed || !m.hasServed)
}

// Serve counts a response that is no server error, and reports whether the client may get it. A sealed meter lets the
// leader revoke the new version's shards without a release, so no late write of those epochs may be acknowledged.
func (m *Meter) Serve(a Attempt) (mayPass bool) {
	cohort, ended := a.Key%cohorts, momentOf(a.Ended)
	for _, r := range m.recordsOf(a) {
		s := m.streakOf(r, a)
		r.before[cohort] = *s
		*s = streak{Served: ended, Failed: s.Failed, Key: s.Key}
		r.silentSince = 0
	}
	if first := m.firstOf(a); first != nil {
		first.Served++
		m.counts.FirstServed = earlier(m.counts.FirstServed, ended)
	}

	mayBeRevoked := m.isSealed || a.Began < m.unsealedAt
	mayPass = !mayBeRevoked || !a.IsNew || a.Epoch >= m.handBack
	m.hasServed = m.hasServed || (a.IsNew && mayPass)
	return mayPass
}

// Fail counts a server error, or a request that has got no response.
func (m *Meter) Fail(a Attempt) {
	for _, r := range m.recordsOf(a) {
		s := m.streakOf(r, a)
		s.Failed = momentOf(a.Ended)
		s.Failures++
		s.Since = earlier(s.Since, momentOf(a.Began))
	}
	if first := m.firstOf(a); first != nil {
		first.Failed++
	}

	if a.IsNew && m.counts.OfAlarms {
		m.counts.Failed.add(failedWorkOf(a))
	}
}

// FailAfterAll turns an attempt that was served into a failure.
func (m *Meter) FailAfterAll(a Attempt) {
	cohort := a.Key % cohorts
	for _, r := range m.recordsOf(a) {
		r.Keys[cohort] = r.before[cohort]
	}
	if first := &m.counts.First[cohort]; m.isReturned(a) && first.Served > 0 && first.Served+first.Failed <= firstOutcomes {
		first.Served--
	}
	m.Fail(a)
}

// Ask notes that an owner has had a request, which it has refused for now.
func (m *Meter) Ask(a Attempt) { m.recordsOf(a) }

// GiveUp counts a request that has ended while its owner refused it, or had yet to respond. An owner that loads its
// shards looks the same, so that is a failure only once the owner has served nothing for the time that a request may
// take. It reports whether that is so.
func (m *Meter) GiveUp(a Attempt, limit time.Duration) (hasFailed bool) {
	var since moment // of the last record, which is the most specific
	for _, r := range m.recordsOf(a) {
		r.silentSince = earlier(r.silentSince, momentOf(a.Began))
		since = r.silentSince
	}

	a.Began = time.Duration(since - present)
	if a.Ended-a.Began < limit {
		return false
	}
	m.Fail(a)
	return true
}

// streakOf returns the streak of a record in which an attempt counts. For a key outside of the sample, nobody reads it.
func (m *Meter) streakOf(r *record, a Attempt) *streak {
	s := &r.Keys[a.Key%cohorts]
	switch {
	case !m.counts.OfAlarms, s.Key == a.Key:
	case isSampledBefore(a.Key, s.Key):
		*s = streak{Key: a.Key}
	default:
		return &streak{}
	}
	return s
}

// isSampledBefore reports whether a key displaces another one from the sample. Either may be 0, for none.
func isSampledBefore(key, other uint64) bool { return key != 0 && (other == 0 || key < other) }

func (m *Meter) isReturned(a Attempt) bool {
	return !a.IsNew && m.handBack != 0 && a.Epoch >= m.handBack
}

// firstOf returns the count to which an attempt's outcome belongs, or nil if it is none of the first after a hand-back.
func (m *Meter) firstOf(a Attempt) *outcomes {
	first := &m.counts.First[a.Key%cohorts]
	if !m.isReturned(a) || first.Served+first.Failed >= firstOutcomes {
		return nil
	}
	return first
}

// recordsOf returns the records in which an attempt counts.
func (m *Meter) recordsOf(a Attempt) []*record {
	switch {
	case m.isReturned(a):
		return []*record{&m.counts.Old, &m.counts.Returned}
	case !a.IsNew:
		return []*record{&m.counts.Old}
	}

	r := m.counts.New[a.Instance]
	if r == nil {
		r = &record{}
		m.counts.New[a.Instance] = r
		keepNewest(m.counts.New)
	}
	return []*record{r}
}

// keepNewest deletes the oldest instances beyond maxOwners. IDs sort by age.
func keepNewest(owners map[string]*record) {
	for len(owners) > maxOwners {
		delete(owners, slices.Min(slices.Collect(maps.Keys(owners))))
	}
}

// Read returns what the meter has counted. inFlight has the number of open requests of each running new instance.
func (m *Meter) Read(now time.Duration, inFlight map[string]int) *Reading {
	r := &Reading{
		New: map[string]*record{}, Old: *m.counts.Old.inReading(now), Returned: *m.counts.Returned.inReading(now),
		First: m.counts.First, FirstServed: m.counts.FirstServed.inReading(now), OfAlarms: m.counts.OfAlarms, Failed: m.counts.Failed,
	}
	for id, owner := range m.counts.New {
		r.New[id] = owner.inReading(now)
		_, r.New[id].IsAsked = inFlight[id]
	}
	for id, requests := range inFlight {
		if r.New[id] == nil && requests > 0 {
			r.New[id] = &record{IsAsked: true}
		}
	}
	keepNewest(r.New)

	if m.isSealed && !m.hasServed && !r.OfAlarms { // only the clients' requests decide a revocation
		r.Sealed, r.Began, r.Asked = 1, momentOf(m.began).inReading(now), m.lastAsked
	}
	return r
}

func (r *record) inReading(now time.Duration) *record {
	out := &record{}
	for cohort, s := range r.Keys {
		out.Keys[cohort] = streak{s.Served.inReading(now), s.Failed.inReading(now), s.Failures, s.Since.inReading(now), s.Key}
	}
	return out
}

// Reading is what one or more proxies have counted. Nodes send it to each other, so its JSON names never change.
type Reading struct {
	// New has the new version's instances by ID, ended ones included.
	New map[string]*record `json:"new,omitempty"`
	// Old has all attempts at the old version, and Returned those for shards that were handed back.
	Old      record `json:"old,omitzero"`
	Returned record `json:"returned,omitzero"`
	// First has the first outcomes of Returned by cohort, and FirstServed is its first success.
	First       [cohorts]outcomes `json:"first,omitzero"`
	FirstServed moment            `json:"firstServed,omitempty"`
	// Sealed counts the sealed meters, and Began is when the last of them began to count.
	Sealed int    `json:"sealed,omitempty"`
	Began  moment `json:"began,omitempty"`
	// Asked is the newest [fsm.Shard.Asked] that all of them have seen.
	Asked int64 `json:"asked,omitempty"`
	// OfAlarms is set if the attempts are those of alarms, and not of clients.
	OfAlarms bool `json:"ofAlarms,omitempty"`
	// Failed says which of those the new version has failed.
	Failed FailedWork `json:"failed,omitzero"`
}

// FailedWork is what has failed in a meter of alarms, for the words of a finding.
type FailedWork struct {
	Alarms   bool `json:"alarms,omitempty"`
	Messages bool `json:"messages,omitempty"`
	// Tasks includes their results. Closings are the closing turns of listeners.
	Tasks    bool `json:"tasks,omitempty"`
	Closings bool `json:"closings,omitempty"`
	// Key is the hash of the only key that has failed, and 0 for none or several.
	Key uint64 `json:"key,omitempty"`
}

func failedWorkOf(a Attempt) FailedWork {
	switch a.Work {
	case Message:
		return FailedWork{Messages: true, Key: a.Key}
	case Task:
		return FailedWork{Tasks: true, Key: a.Key}
	case Closing:
		return FailedWork{Closings: true, Key: a.Key}
	}
	return FailedWork{Alarms: true, Key: a.Key}
}

func (w *FailedWork) add(o FailedWork) {
	switch {
	case o == FailedWork{}:
	case *w == FailedWork{}:
		*w = o
	case w.Key != o.Key:
		w.Key = 0
	}

	w.Alarms = w.Alarms || o.Alarms
	w.Messages = w.Messages || o.Messages
	w.Tasks = w.Tasks || o.Tasks
	w.Closings = w.Closings || o.Closings
}

// String names the work, as in "the messages of one key". Work of several keys is called that of most, as findings need.
func (w FailedWork) String() string {
	var kinds []string
	for name, hasFailed := range map[string]bool{"alarms": w.Alarms, "messages": w.Messages, "tasks": w.Tasks, "closing turns": w.Closings} {
		if hasFailed {
			kinds = append(kinds, name)
		}
	}
	slices.Sort(kinds)

	keys := "most keys"
	if w.Key != 0 {
		keys = "one key"
	}
	return "the " + cmp.Or(strings.Join(kinds, " or "), "alarms or messages") + " of " + keys
}

// Add adds the reading of another proxy.
func (r *Reading) Add(o *Reading) {
	if r.New == nil {
		r.New = map[string]*record{}
	}
	for id, owner := range o.New {
		if r.New[id] == nil {
			r.New[id] = &record{}
		}
		r.New[id].add(owner)
	}
	r.OfAlarms = o.OfAlarms
	r.Failed.add(o.Failed)
	r.Old.add(&o.Old)
	r.Returned.add(&o.Returned)

	for cohort, first := range o.First {
		r.First[cohort].Served += first.Served
		r.First[cohort].Failed += first.Failed
	}
	r.FirstServed = earlier(r.FirstServed, o.FirstServed)
	if o.Sealed > 0 && (r.Sealed == 0 || o.Asked < r.Asked) {
		r.Asked = o.Asked
	}
	r.Sealed += o.Sealed
	r.Began = max(r.Began, o.Began)
}

func (r *record) add(o *record) {
	if o == nil {
		return
	}

	r.IsAsked = r.IsAsked || o.IsAsked
	for cohort, other := range o.Keys {
		s := &r.Keys[cohort]
		if s.Key == other.Key {
			*s = streak{max(s.Served, other.Served), max(s.Failed, other.Failed), s.Failures + other.Failures, earlier(s.Since, other.Since), s.Key}
		} else if isSampledBefore(other.Key, s.Key) {
			*s = other
		}
	}
}

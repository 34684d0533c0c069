package shardtrial

import "time"

const (
	// minRequests is the number of requests from which their outcome is more than an accident.
	minRequests = 3
	// lasting is how long requests must have failed before that is more than a rough start.
	lasting = 5 * time.Second
	// longLasting is from when a second try would cost too much, as after requests have waited for their timeout.
	longLasting = 20 * time.Second
	// maxGap is how soon after the new version's last failure the old one must serve. An outage may end in a longer gap.
	maxGap = 5 * time.Second
	// newWindow is how long the outcome of a cohort counts for the new version, and oldWindow for the old one, whose
	// failures are an excuse only while they go on.
	newWindow = 2 * time.Minute
	oldWindow = 15 * time.Second
)

// Result is what the old version has done with the keys that were handed back.
type Result int

// The results.
const (
	// Untried means that the old version has had too few requests for the keys that failed.
	Untried Result = iota
	// ServedAtOnce means that it has served them right after the new version had failed for a long time.
	ServedAtOnce
	// Served means that it has served them, but a short outage, or one that ended in a slow handover, would look the same.
	Served
	// FailedToo means that its first requests have failed too.
	FailedToo
)

// Finding is what the proxies' readings say of a trial. The zero value finds nothing.
type Finding struct {
	// Failing is the newest instance that fails most of its keys, if most new instances with requests do; else "".
	Failing string
	// IsLasting is set if the failures are more than a rough start, and IsLongLasting if they are more than a short outage.
	IsLasting, IsLongLasting bool
	// HasRecovered is set if the failing instances have served a request since their last failure. An alarm counts only
	// if its key had failed, because the other keys keep their pace while the failing ones back off.
	HasRecovered bool
	// HasServed is set once the new version has served a request.
	HasServed bool
	// IsOneKey is set if all failures may be those of a single key.
	IsOneKey bool
	// Failed is set in a finding about alarms and messages.
	Failed FailedWork
	// IsUnproven is set while a new instance has had requests, and has served none or fails most of its keys.
	IsUnproven bool
	// OldFails is set while the old version fails most of its keys, and ReturnedFail while it fails most that it got back.
	OldFails, ReturnedFail bool
	// OldHasFailed is set if the old version failed most of its keys when it last had them.
	OldHasFailed bool
	Result       Result
	// IsSlowToReturn is set if the old version has served the keys only after a gap in which an outage may have ended.
	IsSlowToReturn bool

	Figures
}

// Figures are the parts of a finding that change with each reading.
type Figures struct {
	// Failures counts the new version's failures in a row. OldServed and OldFailed count the requests behind Result.
	Failures, OldServed, OldFailed int
	// No client has got a success from the new version since UnservedSince, nor will for a shard that was asked back
	// by UnservedUntil. Both are zero unless every proxy guarantees that.
	UnservedSince, UnservedUntil time.Time
}

// IsSameResult reports whether two findings have the same effect on a rollout. One that lets shards be revoked is always news.
func (f Finding) IsSameResult(o Finding) bool {
	mayRevoke := !f.UnservedSince.IsZero()
	f.Figures, o.Figures = Figures{}, Figures{}
	return f == o && !mayRevoke
}

// Assess judges the sum of all readings. They were made before a time, and proxies is the number that should have one.
func (r *Reading) Assess(ended time.Time, proxies int) (f Finding) {
	if r == nil {
		return f
	}

	var failing summary // of all failing instances
	var numActive, numFailing int
	for id, owner := range r.New {
		s := owner.summarize(newWindow)
		f.IsUnproven = f.IsUnproven || (owner.IsAsked && (s.lastServed == 0 || s.mostlyFails()))
		f.HasServed = f.HasServed || s.lastServed != 0
		if s.active > 0 {
			numActive++
		}
		if s.mostlyFails() {
			numFailing++
			failing.add(s)
			f.Failing = max(f.Failing, id)
		}
	}
	if 2*numFailing <= numActive || failing.failures < minRequests {
		f.Failing = ""
	}

	failedFor := time.Duration(failing.lastFailed - failing.since)
	f.IsLasting, f.IsLongLasting = failedFor >= lasting, failedFor >= longLasting
	f.HasRecovered = failing.lastRecovered > failing.lastFailed
	f.IsOneKey = failing.failing == 1
	f.Failed = r.Failed
	f.OldFails = r.Old.summarize(oldWindow).mostlyFails()
	f.OldHasFailed = r.Old.summarize(time.Duration(present)).mostlyFails()
	f.ReturnedFail = r.Returned.summarize(oldWindow).mostlyFails()
	f.Failures = failing.failures

	first := r.firstOutcomes()
	f.OldServed, f.OldFailed = first.Served, first.Failed
	f.IsSlowToReturn = failing.lastFailed != 0 && time.Duration(r.FirstServed-failing.lastFailed) > maxGap
	f.Result = resultOf(first, r.outcomesNeeded(failing), f.IsLongLasting && !f.IsSlowToReturn)
	if r.Sealed > 0 && r.Sealed >= proxies {
		f.UnservedSince, f.UnservedUntil = ended.Add(time.Duration(r.Began-present)), time.UnixMilli(r.Asked)
	}
	return f
}

// outcomesNeeded returns how many of the old version's first outcomes make a result. An alarm that it handles may be the
// key's last, and [Reading.firstOutcomes] may leave one key out.
func (r *Reading) outcomesNeeded(failing summary) int {
	if r.OfAlarms {
		return min(minRequests, max(1, failing.failing-1))
	}
	return minRequests
}

func resultOf(first outcomes, needed int, isAtOnce bool) Result {
	switch {
	case first.Served+first.Failed < needed:
		return Untried
	case 4*first.Failed > first.Served:
		return FailedToo
	case !isAtOnce:
		return Served
	}
	return ServedAtOnce
}

// firstOutcomes sums up the old version's first outcomes for the cohorts in which the new version has failed. Of three or
// more cohorts it leaves out the one with the most failures, so that one bad key does not excuse a version.
func (r *Reading) firstOutcomes() (sum outcomes) {
	var worst outcomes
	tried := 0
	for cohort, first := range r.First {
		if first == (outcomes{}) || !r.hasNewFailed(cohort) {
			continue
		}

		tried++
		sum.Served += first.Served
		sum.Failed += first.Failed
		if first.Failed > worst.Failed {
			worst = first
		}
	}
	if tried < 3 {
		return sum
	}
	return outcomes{sum.Served - worst.Served, sum.Failed - worst.Failed}
}

func (r *Reading) hasNewFailed(cohort int) bool {
	for _, owner := range r.New {
		if owner.Keys[cohort].Failed != 0 {
			return true
		}
	}
	return false
}

// summary is a record without its cohorts.
type summary struct {
	// active counts the cohorts that have had requests lately, and failing those whose last request has failed.
	active, failing int
	// failures counts the requests of the failing cohorts, and since is when the first of them began.
	failures               int
	since                  moment
	lastServed, lastFailed moment
	// lastRecovered is the last success that suggests an end of the failures. See [Finding.HasRecovered].
	lastRecovered moment
}

func (s summary) mostlyFails() bool { return 2*s.failing > s.active }

func (s *summary) add(o summary) {
	s.active += o.active
	s.failing += o.failing
	s.failures += o.failures
	s.since = earlier(s.since, o.since)
	s.lastServed = max(s.lastServed, o.lastServed)
	s.lastFailed = max(s.lastFailed, o.lastFailed)
	s.lastRecovered = max(s.lastRecovered, o.lastRecovered)
}

func (r *record) summarize(window time.Duration) (sum summary) {
	for _, keys := range r.Keys {
		s := summary{lastServed: keys.Served, lastFailed: keys.Failed}
		isSampled := keys.Key != 0
		if !isSampled || keys.Failed != 0 {
			s.lastRecovered = keys.Served
		}

		// A handled alarm never ages, or only the failing keys, which are retried, would stay in the sample.
		isHandled := isSampled && keys.Served > keys.Failed
		if isHandled || time.Duration(present-max(keys.Served, keys.Failed)) < window {
			s.active = 1
		}
		if s.active == 1 && keys.Failed > keys.Served {
			s.failing, s.failures = 1, keys.Failures
			s.since = max(keys.Since, keys.Served) // a success at another proxy has ended the streak too
		}
		sum.add(s)
	}
	return sum
}

package scheduler

import (
	"maps"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

// This file judges a group's tasks by how their runs end. Tasks usually wait for a provider, so a queue of them does not prove
// that instances are missing: during the provider's outage, more slots only use up attempts sooner.

const (
	// keyMemory is for how long a key counts as healthy or failing after its last run.
	keyMemory = time.Minute
	// maxGoodwill is how many failures in a row a key's earlier successes outweigh.
	maxGoodwill = 3
	// provenSlow is after how long runs that have not failed count as slow rather than hung. With the default timeout, a hung
	// one has failed by then.
	provenSlow = durablekeys.DefaultTaskTimeout + 10*time.Second
)

// TaskHealth is what the runs at one node show of a group's tasks.
type TaskHealth struct {
	// GaveUp counts the tasks whose last attempt has failed since the node started, and GaveUpLately those within
	// [durablekeys.GaveUpWindow].
	GaveUp       uint64
	GaveUpLately int
	// HealthyKeys counts the keys whose tasks have succeeded within the last minute, up to 1,000.
	HealthyKeys int
	// IsStalled says that tasks are late, and that their runs give no reason to believe that more slots would help.
	IsStalled bool
}

// taskRuns remembers how the recent runs of a group's tasks have ended.
type taskRuns struct {
	byKey map[string]keyRuns
	// succeededAt is the time of the last success. failedAt is the time of the last failure, or zero if a success has followed.
	succeededAt, failedAt time.Time

	gaveUp         uint64
	gaveUpByMinute map[time.Time]int
}

// keyRuns has the goodwill of a key, and when a run has last confirmed that the key is healthy or failing. A key without
// goodwill is failing.
type keyRuns struct {
	goodwill int
	at       time.Time
}

// add counts a run, whose failure is nil if it has succeeded.
func (t *taskRuns) add(key string, f *durablekeys.Failure, now time.Time) {
	if t.byKey == nil {
		t.byKey, t.gaveUpByMinute = map[string]keyRuns{}, map[time.Time]int{}
	}

	k, isKnown := t.byKey[key]
	if f == nil {
		k.goodwill = min(k.goodwill+1, maxGoodwill)
		t.succeededAt, t.failedAt = now, time.Time{}
	} else {
		k.goodwill = max(k.goodwill-1, 0)
		t.failedAt = now
	}
	if f == nil || k.goodwill == 0 { // only a success prolongs a key's health
		k.at = now
	}
	if isKnown || len(t.byKey) < maxTracked {
		t.byKey[key] = k
	}

	if f != nil && f.RetryIn == 0 {
		t.gaveUp++
		t.gaveUpByMinute[now.Truncate(time.Minute).UTC()]++
	}
}

// forget drops what is no longer recent.
func (t *taskRuns) forget(now time.Time) {
	maps.DeleteFunc(t.byKey, func(_ string, k keyRuns) bool { return now.Sub(k.at) > keyMemory })
	maps.DeleteFunc(t.gaveUpByMinute, func(at time.Time, _ int) bool { return now.Sub(at) > durablekeys.GaveUpWindow })
}

// isFailing reports whether the recent runs of a key's tasks have failed.
func (t *taskRuns) isFailing(key string) bool {
	k, isKnown := t.byKey[key]
	return isKnown && k.goodwill == 0
}

// health judges the tasks. late is for how long the oldest has waited for a slot, and longestRun for how long the oldest
// run has lasted. A wait alone proves no run slow, because a new leader or a resumed group inherits it.
func (t *taskRuns) health(late, longestRun time.Duration, now time.Time) TaskHealth {
	h := TaskHealth{GaveUp: t.gaveUp}
	for _, count := range t.gaveUpByMinute {
		h.GaveUpLately += count
	}
	for _, k := range t.byKey {
		if k.goodwill > 0 {
			h.HealthyKeys++
		}
	}

	mostKeysFail := len(t.byKey)-h.HealthyKeys > h.HealthyKeys
	allRunsFail := h.HealthyKeys == 0 && t.failedAt.After(now.Add(-max(late, longestRun)-keyMemory))
	mayHang := min(late, longestRun) < provenSlow && !t.succeededAt.After(now.Add(-late))
	h.IsStalled = late > 0 && (mostKeysFail || allRunsFail || mayHang)
	return h
}

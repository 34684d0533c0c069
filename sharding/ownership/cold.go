package ownership

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// An instance is cold while it fails its traffic check and another one passes. It gets no shards, and in the end loses
// those that it has. But a program may pass only after it has loaded a shard, so a cold instance gets one trial shard
// from time to time. All this applies only to the keyspace by which the group routes. See ADR 122.
const (
	// WarmUp is the longest time for which a new instance fails its traffic check before it gets its first trial shard.
	WarmUp = 2 * time.Minute
	// minTrialPause lets a traffic check report a new instance, or one that has just got a shard.
	minTrialPause = 5 * time.Second
	// maxTrialPause bounds the growing pauses between two trials.
	maxTrialPause = time.Hour
)

func (d *decider) isCold(m Member) bool { return d.enforces[Cold] && d.shardWait > 0 && !m.CanServe() }

func (d *decider) hasHadTimeToLoad(m Member) bool {
	return len(m.Shards) > 0 && !d.Now.Before(d.rescueAt(m))
}

// coldRole returns the role of a cold instance that still has time to load.
func coldRole(m Member) Role {
	switch {
	case len(m.Shards) == 0:
		return AwaitsTrialShard
	case m.HasTrialShard:
		return Keeps
	}
	return Loads // it may fail only because the first of its shards has arrived
}

// endOf returns when a standing ends. Whatever the reason for which a cold owner keeps its shards, it loses them in the end.
func (d *decider) endOf(st Standing) time.Time {
	if st.Role < Keeps || len(st.Shards) == 0 || !d.isCold(st.Member) {
		return st.Until
	}

	rescue := d.rescueAt(st.Member)
	if st.Until.IsZero() || rescue.Before(st.Until) {
		return rescue
	}
	return st.Until
}

// rescueAt returns when a cold owner loses its shards. Each earlier rescue of a shard doubles the time to load it, or
// else a shard that loads slowly would move for ever.
func (d *decider) rescueAt(m Member) time.Time {
	if m.HasTrialShard {
		return latest(d.gotAt(m.Shards[0]), d.Since).Add(d.trialLength())
	}

	end := m.LoadEnd
	for _, n := range m.Shards {
		end = latest(end, d.gotAt(n).Add(d.shardWait<<d.shards[n].Rescues))
	}
	return end
}

// loadEnd returns [Member.LoadEnd]. An owner has as long as requests wait, from when it began to fail or got its newest shard.
func (d *decider) loadEnd(m Member) time.Time {
	start := latest(m.TrafficFailedAt, d.Since)
	for _, n := range m.Shards {
		start = latest(start, d.gotAt(n))
	}
	return start.Add(d.shardWait)
}

func (d *decider) hasTrialShard(m Member) bool {
	if len(m.Shards) != 1 {
		return false
	}

	failedBefore := m.TrafficFailedAt.After(m.TrafficSince) && m.TrafficFailedAt.Before(d.gotAt(m.Shards[0]))
	return m.TrafficSince.IsZero() || failedBefore
}

// TrialStart returns the start of a cold instance's first trial that has not ended at a given time. An instance gets its
// trial shard during a trial, and keeps it beyond the trial's end, so the schedule needs no memory.
func (d *Decision) TrialStart(i *fsm.Instance, at time.Time) time.Time {
	length, pause := d.trialLength(), d.firstTrialPause()
	start := latest(i.LaunchedAt, i.HealthSince, i.TrafficFailedAt).Add(pause)
	for !at.Before(start.Add(length)) {
		pause = min(4*max(pause, length), maxTrialPause)
		start = start.Add(length + pause)
	}
	return start
}

// trialLength returns how long an instance keeps a trial shard. The shard is back before its waiting requests time out.
func (d *Decision) trialLength() time.Duration { return d.shardWait * 3 / 4 }

// firstTrialPause returns how long a cold instance waits for its first trial. That is WarmUp, unless the serving owners
// passed only after they had got shards. Then it is twice the longest time that they took, in case they were only warming up.
func (d *Decision) firstTrialPause() time.Duration {
	var longest time.Duration
	for _, m := range accepting(d.Standings) {
		for _, n := range m.Shards {
			longest = max(longest, m.TrafficSince.Truncate(time.Millisecond).Sub(d.gotAt(n)))
		}
	}

	if longest <= 0 {
		return WarmUp
	}
	return min(2*min(longest, WarmUp)+minTrialPause, WarmUp)
}

// gotAt returns when a shard got its owner. Epochs are log times.
func (d *Decision) gotAt(n int) time.Time { return time.UnixMilli(int64(d.shards[n].Epoch)) }

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

package rollout

import (
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/group"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

// evidence is what one kind of request shows of a version on its shards. The clients' requests, the alarms of durable
// keys and their questions run different code, so the same rules judge each kind alone.
type evidence struct {
	shardtrial.Finding
	isOfAlarms, isOfQuestions bool
	// ignoresOneKey is set once a single key has failed this kind of request under both versions.
	ignoresOneKey bool
}

// evidenceOf returns the evidence of the clients' requests, of the alarms, and of the questions.
func evidenceOf(g *group.Group) [3]evidence {
	handBack := g.Rollout.HandBack
	return [3]evidence{
		{Finding: g.Finding.Shards, ignoresOneKey: handBack.IgnoresOneKey},
		{Finding: g.Finding.Alarms, ignoresOneKey: handBack.IgnoresOneAlarm, isOfAlarms: true},
		{Finding: g.Finding.Questions, ignoresOneKey: handBack.IgnoresOneKey, isOfQuestions: true},
	}
}

// decisiveEvidence returns the evidence by which a hand-back ends: that of a kind which the new version has failed and,
// if possible, the old one has served.
func decisiveEvidence(g *group.Group) evidence {
	kinds := evidenceOf(g)
	decisive := kinds[0]
	for _, e := range kinds[1:] {
		isClearer := !decisive.failsItsKeys(g) || (e.isServedByOld() && !decisive.isServedByOld())
		if e.failsItsKeys(g) && isClearer {
			decisive = e
		}
	}
	return decisive
}

// isOneKeyExcused reports whether the new version fails a single key, which the old version fails too.
func (e evidence) isOneKeyExcused() bool { return e.IsOneKey && (e.OldFails || e.ignoresOneKey) }

// failsItsKeys reports whether the new version fails most of its keys, and nothing excuses that.
func (e evidence) failsItsKeys(g *group.Group) bool {
	return e.Failing != "" && !e.isOneKeyExcused() && !isWaived(g)
}

// isServedByOld reports whether the old version has served the keys that it got back.
func (e evidence) isServedByOld() bool {
	return e.Result == shardtrial.ServedAtOnce || e.Result == shardtrial.Served
}

// patience returns the time within which an owner that refuses this kind of request, or hangs, is seen to fail. An alarm
// may take longer than a rollout can wait.
func (e evidence) patience(g *group.Group) time.Duration {
	timeout := g.Spec.Service.WithDefaults().Timeouts.Request.Std()
	if e.isOfAlarms {
		timeout = min(durablekeys.AlarmTimeout(g.Spec.Service), g.Spec.Update.DeadlineOrDefault()/2)
	}
	return max(shardWait(g), timeout) + maxHold
}

// verdict says that the old version has served what the new one failed. It gives only a lower bound of the failures: the
// proxies keep those in a row, and more may follow.
func (e evidence) verdict(g *group.Group) verdict {
	if e.isOfAlarms { // without figures, because the version may serve its clients well until it is replaced
		return verdict{reason: fmt.Sprintf("the new version failed %s, and %s handled them when it got the keys back", e.Failed, g.Rollout.FromName())}
	}
	if e.isOfQuestions {
		return verdict{reason: fmt.Sprintf("the new version failed or refused at least %d questions of other keys, and %s answered when it got the keys back"+
			"; check that it has `questions` in its handles", e.Failures, g.Rollout.FromName())}
	}

	failed := fsm.Measurement{Requests: uint64(e.Failures), Errors: uint64(e.Failures)}
	served := fsm.Measurement{Requests: uint64(e.OldServed + e.OldFailed), Errors: uint64(e.OldFailed)}
	reason := fmt.Sprintf("the new version failed or refused at least %d requests for its shards, and %s served the same keys when it got them back",
		e.Failures, g.Rollout.FromName())
	return verdict{reason, &figures{failed, served}}
}

// owesAlarm reports whether the new version has yet to handle an alarm in its second try. The old version may have handled
// all that were due, so their absence must not let it pass.
func owesAlarm(g *group.Group) bool {
	handBack := g.Rollout.HandBack
	return handBack.Count > 0 && handBack.AwaitsAlarm && !g.Finding.Alarms.HasServed
}

// hasHandledOwedAlarm reports whether the new version has handled the alarm that it owed, and the rollout has yet to record that.
// The proxy that knows it may restart, or miss a reading.
func hasHandledOwedAlarm(g *group.Group) bool {
	return g.Rollout.HandBack.AwaitsAlarm && g.Finding.Alarms.HasServed
}

// owedAlarmVerdict gives the verdict of the first try if the second has brought no handled alarm.
func owedAlarmVerdict(g *group.Group) (v verdict, wake time.Time) {
	since := ownersReadyAt(g, g.ShardTrial.Handovers())
	if !owesAlarm(g) || !g.HasFinding() || since.IsZero() || bothFail(g) {
		return v, wake
	}

	alarms := evidenceOf(g)[1]
	if due := since.Add(alarms.patience(g)); g.Now.Before(due) {
		return v, due
	}
	return alarms.verdict(g), wake
}

// KeyHarm says that the new version has been failing the scheduled work or the questions of most keys that have any, or
// returns "". It is for the watch, which has no old instance to compare with.
func KeyHarm(g *group.Group) string {
	switch {
	case keepsFailing(g.Finding.Alarms):
		return "the new version fails " + g.Finding.Alarms.Failed.String()
	case keepsFailing(g.Finding.Questions):
		return "the new version fails or refuses the questions of other keys"
	}
	return ""
}

func keepsFailing(f shardtrial.Finding) bool {
	isExcused := f.IsOneKey && f.OldHasFailed
	return f.Failing != "" && f.IsLongLasting && !f.HasRecovered && !isExcused
}

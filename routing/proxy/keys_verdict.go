package proxy

import (
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

// Each attempt of an alarm gets one verdict, which goes to the alarms' own meter for trials and watches. Alarms and
// clients' requests run different code, so an alarm counts in no ejection, error rate or comparison of the latter. It is
// only load, and a sign that its instance is alive.

// alarmVerdict is what an attempt of an alarm says of the owner's version.
type alarmVerdict uint8

const (
	alarmNeutral alarmVerdict = iota
	alarmHandled
	alarmFailed
)

// judgeAlarm classifies the attempt at x.up.
func (x *exchange) judgeAlarm(a keyAttempt) alarmVerdict {
	d := x.shard.delivery
	switch {
	case a.status/100 == 2:
		return alarmHandled
	case a.status == http.StatusMisdirectedRequest && !d.IsLast: // its key or the alarm itself may have moved
		return alarmNeutral
	case x.claim.IsShed(), x.isOwnersNodeFailing(), x.t.compared.predates(d.FailingSince):
		return alarmNeutral
	case a.isOwnersFailure():
		return alarmFailed
	}
	return alarmNeutral // the owner may not have got it
}

// recordAlarm counts the verdict on the attempt at x.up.
func (x *exchange) recordAlarm(v alarmVerdict) {
	if v == alarmHandled {
		x.t.handledAlarms.Add(1)
	}

	c := x.t.compared
	if v == alarmNeutral || c == nil || c.alarms == nil {
		return
	}
	a, isCounted := x.trialAttempt(x.attemptAt)
	if !isCounted {
		return
	}
	if x.shard.turn != nil {
		a.Work = durablekeys.TrialWorkOf(x.shard.turn.Kind)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if v == alarmHandled {
		c.alarms.Serve(a)
	} else {
		c.alarms.Fail(a)
	}
}

// predates reports whether an alarm was failing before the rollout began, so that it says nothing of the new version.
// c may be nil.
func (c *comparedVersions) predates(failingSince time.Time) bool {
	return c != nil && !failingSince.IsZero() && failingSince.Before(c.startedAt)
}

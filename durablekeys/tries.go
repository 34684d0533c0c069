package durablekeys

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"net/http"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// This file has the one rule for what follows a failure of scheduled work (ADR 150):
//
//	Outcome ─Tries.Next, at the node that delivers─► Failure ─Tries.After, in the store─► Tries

const (
	// MaxCrashes is how many owners of one release a piece of work may crash in a row before it is parked.
	MaxCrashes = 4
	// The pause after a failure doubles from firstPause to about defaultMaxPause.
	firstPause, defaultMaxPause = time.Second, time.Minute
	// The interval at which held work is searched again grows with its age, from firstHold to maxHold.
	firstHold, maxHold = 5 * time.Second, time.Minute
	// maxErrorLength bounds the stored description of a failure.
	maxErrorLength = 300
)

// Tries is the record of a piece of work's failed deliveries. Each kind stores it in its own encoding.
type Tries struct {
	// Failures counts the failed deliveries in a row, and Used those which have used up an attempt.
	Failures, Used int
	// LastStatus and LastError describe the last failure. An alarm stores only the status. The other kinds store no
	// status but [StatusTimedOut].
	LastStatus int
	LastError  string
	Crashes    Crashes
}

// Outcome is how a delivery has ended without taking effect: with a status, or with an error of the proxy.
type Outcome struct {
	Status int
	Err    error
	// Crashed is the release of the owner that has crashed during the delivery, or 0.
	Crashed ReleaseID
	// Due is when the work was first due.
	Due time.Time
	// Attempts is how many the work may use; 0 for no limit. IsExcused says that this delivery uses none.
	Attempts  int
	IsExcused bool
	// MaxPause, unless it is 0, is the longest pause after an attempt. RetryAfter is the least that the reply has asked for.
	MaxPause, RetryAfter time.Duration
}

// Next decides what follows an outcome. random is from 0 to 1, and keeps work that has failed together from retrying together.
func (t Tries) Next(o Outcome, random float64) *Failure {
	f := o.describe()
	if f.Status == StatusPaused {
		f.RetryIn = PauseCheck
		return f
	}

	f.Count = t.Failures + 1
	f.IsAttempt = o.Attempts > 0 && !o.IsExcused
	if isLast := f.IsAttempt && t.Used+1 >= o.Attempts; !isLast {
		f.RetryIn = o.pauseAfter(f, random)
	}
	return f
}

// pauseAfter returns the time from a failure to the next try.
func (o Outcome) pauseAfter(f *Failure, random float64) time.Duration {
	if o.MaxPause != 0 && !f.IsAttempt { // nothing bounds the number of such tries, so they must not follow each other at once
		o.MaxPause = max(o.MaxPause, firstPause)
	}

	longest := cmp.Or(o.MaxPause, defaultMaxPause)
	if !f.IsAttempt { // a deploy or a crash must not cost the hour that a provider may need
		longest = min(longest, defaultMaxPause)
	}

	pause := async.Backoff{First: firstPause, Max: longest}.Nth(f.Count)
	pause = time.Duration(float64(pause) * (0.5 + random))
	if o.MaxPause != 0 {
		pause = min(pause, o.MaxPause)
	}
	return max(pause, time.Duration(float64(o.RetryAfter)*(1+random/10)))
}

// Held returns the failure of work that stays in its position until its key is resumed, or a version handles it. Both are
// noticed at once, so RetryIn only bounds the delay of a change that was missed. status is one of [Failure.IsWaiting].
func Held(status int, due, now time.Time) *Failure {
	f := &Failure{Status: status, Error: DescribeFailure(status), RetryIn: maxHold, Due: due}
	if status != StatusPaused {
		f.RetryIn = min(max(now.Sub(due)/10, firstHold), maxHold)
	}
	return f
}

// describe returns a failure with the outcome's status and its description.
func (o Outcome) describe() *Failure {
	f := &Failure{Status: o.Status, Crashed: o.Crashed, Due: o.Due}
	kind := fsm.KindOf(o.Err)
	switch {
	case kind == Paused:
		f.Status = StatusPaused
	case o.Crashed != 0:
		f.Status = StatusCrashed
	case kind == TimedOut:
		f.Status = StatusTimedOut
	case kind == NoAnswer: // an alarm stores only this
		f.Status = http.StatusServiceUnavailable
	}

	f.Error = DescribeFailure(f.Status)
	if (f.Status == 0 && o.Err != nil) || kind == NoAnswer {
		f.Error = MessageOf(o.Err)
	}
	isHandled := IsResponse(f.Status) && f.Status != http.StatusMisdirectedRequest // which may not have come from a handler
	f.HasResponse = isHandled || kind == BadReply
	return f
}

// After returns the record with a failure added. Work that was not sent has not failed.
func (t Tries) After(f *Failure) Tries {
	if f.IsWaiting() {
		return t
	}

	if f.Status != StatusParked {
		t.Failures++
	}
	if f.IsAttempt {
		t.Used++
	}
	t.LastStatus, t.LastError = f.Status, ShortenError(f.Error)
	t.Crashes = t.Crashes.after(f.Crashed, f.HasResponse)
	return t
}

// HasTimedOut reports whether the last delivery has timed out.
func (t Tries) HasTimedOut() bool { return t.LastStatus == StatusTimedOut }

// FailingSince returns when the work was first due, or zero if no delivery has failed.
func (t Tries) FailingSince(due time.Time) time.Time {
	if t.Failures == 0 {
		return time.Time{}
	}
	return due
}

// ShortenError cuts the description of a failure to the length that is stored.
func ShortenError(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxErrorLength)], "")
}

// ReleaseID stands for a release in stored entries. It is never 0.
type ReleaseID uint32

// IDOf returns the ID of a release.
func IDOf(r fsm.Release) ReleaseID {
	return ReleaseID(max(1, crc32.ChecksumIEEE(fmt.Append(nil, r.Template, "/", r.Version, r.Rollout, r.SecretsAt))))
}

// Crashes counts the owners of one release that have exited, or were replaced as unhealthy, during the deliveries of a piece of work.
type Crashes struct {
	Count   int
	Release ReleaseID
}

// after returns the count after a failed delivery. crashed is the release of the owner that it has crashed, or 0. A response
// clears the count: what fails for days would otherwise collect the crashes that others cause.
func (c Crashes) after(crashed ReleaseID, hasResponse bool) Crashes {
	switch {
	case hasResponse:
		return Crashes{}
	case crashed == 0:
		return c
	case crashed == c.Release:
		return Crashes{Count: min(c.Count+1, MaxCrashes), Release: crashed}
	}
	return Crashes{Count: 1, Release: crashed}
}

// Parks reports whether owners of a release must get no further delivery.
func (c Crashes) Parks(release ReleaseID) bool { return c.Count >= MaxCrashes && c.Release == release }

// IsLastChance reports whether one more crash parks the work.
func (c Crashes) IsLastChance() bool { return c.Count == MaxCrashes-1 }

// LostError is the error of a delivery that has reached an owner, and got no response. That owner may have crashed, or hang.
type LostError struct {
	Instance string
	Err      error
}

// Error implements error.
func (e *LostError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *LostError) Unwrap() error { return e.Err }

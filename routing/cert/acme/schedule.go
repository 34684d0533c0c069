package acme

import (
	"hash/crc32"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// refusalDelays are the pauses after the first, second, ... order that the CA has refused. Let's Encrypt allows 5 failed
// validations per hour and host; these make at most 4, unless `paceline certificate renew` starts them anew. The first is
// short, because the second order tries the other type of challenge.
var refusalDelays = []time.Duration{10 * time.Second, 5 * time.Minute, 15 * time.Minute, 45 * time.Minute, 2 * time.Hour, 6 * time.Hour}

const (
	// The pause after an outage of the CA doubles between these two.
	minOutageDelay = time.Second
	maxOutageDelay = 5 * time.Minute
	// maxRetryAfter bounds what a CA can ask for. The longest limit of Let's Encrypt is a week.
	maxRetryAfter = 8 * 24 * time.Hour
	// maxRest bounds the time after an issuance in which no renewal is scheduled.
	maxRest = 6 * time.Hour

	// The time between two questions for a certificate's renewal information (RFC 9773, section 4.3).
	minCheckDelay     = time.Minute
	defaultCheckDelay = 6 * time.Hour
	maxCheckDelay     = 24 * time.Hour
)

// refusalDelay returns the pause after the nth refusal in a row. It is shorter for a host whose certificate lives only
// minutes or hours, which no public CA issues.
func refusalDelay(n int, current *fsm.IssuedCertificate) time.Duration {
	delay := refusalDelays[min(n, len(refusalDelays))-1]
	if current == nil {
		return delay
	}

	life := current.NotAfter.Sub(current.NotBefore)
	return async.Backoff{First: max(life/20, time.Second), Max: delay}.Nth(n)
}

// renewalTime returns when to renew a certificate: at a point in the CA's window, else with a third of its life left.
//
// The point follows from the fingerprint, so that asking again, or a new leader, does not move it. It is early enough
// to precede the warning at a quarter of the life, and late enough that a window which is always in the past does not
// cause an endless series of orders.
func renewalTime(c *fsm.IssuedCertificate, info *acme.RenewalInfo) time.Time {
	life := c.NotAfter.Sub(c.NotBefore)
	rest := min(c.NotAfter.Sub(c.ObtainedAt)/3, maxRest)
	earliest := c.ObtainedAt.Add(max(rest, time.Second))
	if info == nil || !info.HasWindow() {
		return later(earliest, c.NotAfter.Add(-life/3))
	}

	latest := c.NotAfter.Add(-life / 10 * 3)
	start := later(earliest, earlier(info.SuggestedWindow.Start, latest))
	end := later(start, earlier(info.SuggestedWindow.End, latest))

	const steps = 1000
	step := time.Duration(crc32.ChecksumIEEE([]byte(c.Fingerprint)) % steps)
	return start.Add(end.Sub(start) / steps * step).UTC()
}

// nextCheck returns when to ask for renewal information again.
func nextCheck(info *acme.RenewalInfo, now time.Time) time.Time {
	if info == nil || info.RetryAfter == nil {
		return now.Add(defaultCheckDelay)
	}
	return now.Add(min(max(info.RetryAfter.Sub(now), minCheckDelay), maxCheckDelay))
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

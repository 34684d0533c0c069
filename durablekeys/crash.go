package durablekeys

import (
	"fmt"
	"hash/crc32"

	"github.com/pacelinehq/paceline/fsm"
)

// MaxCrashes is how many owners of one release an alarm or a message may crash in a row before it is parked.
const MaxCrashes = 4

// ReleaseID stands for a release in stored entries. It is never 0.
type ReleaseID uint32

// IDOf returns the ID of a release.
func IDOf(r fsm.Release) ReleaseID {
	return ReleaseID(max(1, crc32.ChecksumIEEE(fmt.Append(nil, r.Template, "/", r.Version, r.Rollout, r.SecretsAt))))
}

// Crashes counts the owners of one release that have exited during the deliveries of an alarm or a message.
type Crashes struct {
	Count   int
	Release ReleaseID
}

// After returns the count after a failed delivery. crashed is the release of the owner that it has crashed, or 0. A response
// clears the count: what fails for days would otherwise collect the crashes that others cause.
func (c Crashes) After(crashed ReleaseID, hasResponse bool) Crashes {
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

// LostError is the error of a delivery whose connection has ended without a response. Its owner may have crashed.
type LostError struct {
	Instance string
	Err      error
}

// Error implements error.
func (e *LostError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *LostError) Unwrap() error { return e.Err }

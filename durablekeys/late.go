package durablekeys

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The limits of late responses (ADR 135).
const (
	// One turn responds to at most MaxRespond requests. The responses take at most MaxRespondSize bytes, with their headers.
	MaxRespond     = 1000
	MaxRespondSize = 1 << 20
	// MaxKeyWaiters calls may wait for the late responses of one key, and MaxGroupWaiters for those of a group at one leader.
	MaxKeyWaiters   = 1000
	MaxGroupWaiters = 10_000
	// MaxDeferral is how long the receipt of an Idempotency-Key waits for its response. It exceeds the longest request timeout.
	MaxDeferral = 25 * time.Hour
)

// Accepted is the kind of error for a deferred request that has taken effect, but has no response yet.
const Accepted fsm.Kind = "accepted"

// LateResponse is the response that a turn gives to a deferred request of its key.
type LateResponse struct {
	// To is the ID of the request.
	To string
	// Response is the whole response in HTTP/1.1.
	Response []byte
}

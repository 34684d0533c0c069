package durablekeys

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Paused is the kind of error for scheduled work whose key an operator has paused (ADR 130). It is no failure of the program.
const Paused fsm.Kind = "paused"

// PauseCheck is how long the alarm of a paused key, or a message to it, waits before it is tried again.
const PauseCheck = 2 * time.Second

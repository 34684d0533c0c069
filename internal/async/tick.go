package async

import (
	"context"
	"time"
)

// Tick waits until the clock shows the next multiple of period, and reports false when ctx ended first.
//
// Loops that tick wake the process together, and waking costs an idle node more than what the loops do. All nodes tick
// at about the same time, so a loop that calls other nodes in every pass should use [Sleep], as should one that needs
// a full pause.
func Tick(ctx context.Context, period time.Duration) bool {
	return Sleep(ctx, UntilTick(period))
}

// UntilTick returns how long [Tick] would wait: more than nothing, and at most period.
func UntilTick(period time.Duration) time.Duration {
	now := time.Now()
	return now.Truncate(period).Add(period).Sub(now)
}

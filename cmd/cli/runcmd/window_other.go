//go:build !unix

package runcmd

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// windowPoll is how often the terminal's size is read on a system without a signal for it.
const windowPoll = 250 * time.Millisecond

// watchWindow returns a function that waits until the terminal's size may have changed. It returns false when ctx has ended.
func watchWindow(ctx context.Context) (changes func() bool) {
	return func() bool { return async.Sleep(ctx, windowPoll) }
}

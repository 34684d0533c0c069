// Package dirlock has an advisory lock on a directory. It creates no file, and ends with its process.
package dirlock

import (
	"context"
	"os"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// pollInterval is the time between two attempts. A blocking flock could not be canceled.
const pollInterval = 50 * time.Millisecond

// Lock waits for the lock of a directory until ctx ends, and calls onWait once if another holder has it. unlock may be called
// more than once. On a system or file system without such locks, it succeeds at once.
func Lock(ctx context.Context, dir string, onWait func()) (unlock func(), err error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	unlock = func() { _ = f.Close() } // nothing was written

	if tryLock(f) {
		return unlock, nil
	}
	onWait()
	for async.Sleep(ctx, pollInterval) {
		if tryLock(f) {
			return unlock, nil
		}
	}

	unlock()
	return nil, ctx.Err()
}

//go:build unix

package runcmd

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// watchWindow returns a function that waits until the terminal's size may have changed. It returns false when ctx has ended.
func watchWindow(ctx context.Context) (changes func() bool) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGWINCH)

	return func() bool {
		select {
		case <-signals:
			return true
		case <-ctx.Done():
			signal.Stop(signals)
			return false
		}
	}
}

package backup

import (
	"context"
	"fmt"
	"math"
	"time"
)

// timeShare ends a part of a backup early enough for the other parts, and for reading the file back. A part gets half
// of the time that is left, and up to nine tenths while it keeps writing or if it is the last. Equal shares would
// fail a large database among many small parts.
type timeShare struct {
	start time.Time
	// tenth is of the time that the backup had left at the start.
	tenth time.Duration
	// granted is the time that the part gets without writing.
	granted time.Duration
	timer   *time.Timer
	cancel  context.CancelCauseFunc
}

// newTimeShare returns the context of a part. The caller ends the share.
func newTimeShare(ctx context.Context, isLast bool) (context.Context, *timeShare) {
	s := &timeShare{start: time.Now(), tenth: math.MaxInt64 / 20}
	if deadline, isLimited := ctx.Deadline(); isLimited {
		s.tenth = deadline.Sub(s.start) / 10
	}

	s.granted = 5 * s.tenth
	if isLast {
		s.granted = 9 * s.tenth
	}

	ctx, s.cancel = context.WithCancelCause(ctx)
	s.timer = time.AfterFunc(s.granted, func() {
		s.cancel(fmt.Errorf("timed out after %s, its share of the backup's timeout; if it needs longer, raise the schedule's --timeout", time.Since(s.start).Round(time.Second)))
	})
	return ctx, s
}

// noteProgress gives the part another tenth from now, if that extends its share.
func (s *timeShare) noteProgress() {
	used := time.Since(s.start)
	if used+s.tenth > s.granted {
		s.timer.Reset(min(s.tenth, 9*s.tenth-used))
	}
}

func (s *timeShare) end() {
	s.timer.Stop()
	s.cancel(nil)
}

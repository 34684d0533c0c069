package source

import (
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/cli/exit"
)

const (
	// From suspiciousStarts on, the next start follows a rest. At maxSpoiltStarts there is none until a save.
	suspiciousStarts = 3
	maxSpoiltStarts  = 5
	// rest is longer than the time between the saves of an editor that saves by itself.
	rest = 2 * time.Second
)

// spoiltStarts detects a program that changes a file before it listens, which [ownWrites] never drops.
// It would restart for ever, and serve no request.
type spoiltStarts struct {
	// isStarting says that the program has just started, and does not serve yet. Its launch sets it.
	isStarting atomic.Bool
	// count is the number of starts in a row that a change has ended, and files names the last change.
	count int
	files string
}

// noteChange counts a change of files if it has spoilt a start.
func (s *spoiltStarts) noteChange(files string) {
	if !s.isStarting.Load() {
		s.count = 0
		return
	}

	s.count++
	s.files = files
}

// isSuspected reports whether the program should rest before its next start.
func (s *spoiltStarts) isSuspected() bool {
	return s.count >= suspiciousStarts && s.count < maxSpoiltStarts
}

// check fails if the program must not start again.
func (s *spoiltStarts) check() error {
	if s.count < maxSpoiltStarts {
		return nil
	}
	return exit.Usagef("the program seems to change %s at each start, which restarts it", s.files).
		WithHint("list the files that it writes in " + watchIgnoreFile + ", or write them to $PACELINE_DIR")
}

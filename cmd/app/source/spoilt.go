package source

import (
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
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
	// isBuilding says that its build runs, or has just ended.
	isBuilding atomic.Bool
	// count is the number of starts in a row that a change has ended, and files names the last change, which came at age.
	count int
	files string
	age   time.Duration
}

// noteChange counts a change of files if it has spoilt a start. A developer may well save during each of several long builds,
// so there only changes at about the same time are in a row.
func (s *spoiltStarts) noteChange(files string, age time.Duration) {
	isSameTime := (age - s.age).Abs() < max(afterStart, age/4)
	switch {
	case s.isStarting.Load(), s.isBuilding.Load() && isSameTime:
		s.count++
	default:
		s.count = 0
	}
	s.files, s.age = files, age
}

// endStart notes that changes no longer spoil a start.
func (s *spoiltStarts) endStart() {
	s.isStarting.Store(false)
	s.isBuilding.Store(false)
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
	return exit.Usagef("the program or its build seems to change %s at each start, which restarts it", s.files).
		WithHint("list the files that it writes in " + watchIgnoreFile + " or in build.output, or write them to $PACELINE_DIR")
}

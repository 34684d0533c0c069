//go:build linux

package instancelog

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// checkEvery is how often the node looks whether its writer lives.
	checkEvery = 250 * time.Millisecond
	// stalledAfter is how long output may wait while its log does not grow. An instance whose FIFO is full blocks.
	stalledAfter = 3 * time.Second
	// warnEvery bounds the warnings about a writer that keeps failing.
	warnEvery = time.Minute

	// The FIFOs of the first largePipes instances hold largePipe bytes, not 64 KiB. The kernel allows
	// a user 64 MiB for all pipes, and the instances need their share for pipes of their own.
	largePipes = 64
	largePipe  = 256 << 10
)

// Supervisor is the node's side: it holds the FIFOs of running instances open, and keeps one
// writer running while there are any. Its methods are safe for concurrent use.
type Supervisor struct {
	limits  Log
	log     *slog.Logger
	started func(pid int)

	mu     sync.Mutex
	pipes  map[string]*Pipe
	writer *child // nil if none runs
	warned time.Time

	// waiting has the progress of each log whose FIFO held bytes at the last look for a stall.
	waiting  map[string]progress
	lookedAt time.Time
}

// NewSupervisor returns the supervisor of the instances below limits.Dir, whose logs get
// its limits. It calls started with each new writer.
func NewSupervisor(limits Log, log *slog.Logger, started func(pid int)) *Supervisor {
	return &Supervisor{limits: limits, log: log, started: started, pipes: map[string]*Pipe{}}
}

// Log returns the log of an instance.
func (s *Supervisor) Log(id string) Log {
	l := s.limits
	l.Dir = s.limits.path(id)
	return l
}

// Create makes the piped log of a new instance, and returns the file that it is to write to.
// The caller closes that, and calls [Supervisor.Finish] even if the instance does not start.
func (s *Supervisor) Create(id string) (*os.File, error) {
	p, output, err := s.Log(id).CreatePipe()
	if err != nil {
		return nil, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.pipes) < largePipes {
		p.Grow(largePipe)
	}
	s.pipes[id] = p

	if s.writer != nil && s.writer.send(id) != nil {
		s.stopWriter()
	}
	s.ensureWriter()
	return output, nil
}

// Adopt takes over the FIFO of an instance that an earlier node process has started, if it
// has one. All calls come before [Supervisor.Run], whose writer then replaces the earlier one.
func (s *Supervisor) Adopt(id string) {
	p, err := s.Log(id).OpenPipe()
	if err != nil {
		if !errors.Is(err, os.ErrNotExist) {
			s.log.Warn("cannot open the output of an instance", "instance", id, "error", err)
		}
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.pipes[id] = p
}

// Finish returns when all output of an instance that has exited is in its log.
func (s *Supervisor) Finish(id string) {
	s.mu.Lock()
	p := s.pipes[id]
	delete(s.pipes, id)
	if len(s.pipes) == 0 {
		s.stopWriter()
	}
	s.mu.Unlock()

	if p != nil {
		p.Finish()
	}
}

// Run restarts the writer whenever it has died or stalled, until ctx ends.
func (s *Supervisor) Run(ctx context.Context) {
	for ok := true; ok; ok = async.Tick(ctx, checkEvery) {
		s.mu.Lock()
		if s.hasStalled() {
			s.stopWriter()
			s.takeOver(errors.New("it has stopped storing output"))
		}
		s.ensureWriter()
		s.mu.Unlock()
	}
}

// hasStalled reports whether output has waited in a FIFO at two looks, between which the writer has made no progress.
func (s *Supervisor) hasStalled() (has bool) {
	if time.Since(s.lookedAt) < stalledAfter {
		return false
	}

	before := s.waiting
	s.waiting, s.lookedAt = map[string]progress{}, time.Now()
	for id, p := range s.pipes {
		if p.waiting() == 0 {
			continue
		}

		s.waiting[id] = progressOf(p.log)
		earlier, hasWaited := before[id]
		has = has || (hasWaited && earlier == s.waiting[id])
	}
	return has
}

// progress changes whenever a writer stores output, or drops it because the disk is full.
type progress struct{ length, droppedAt int64 }

func progressOf(l Log) progress {
	p := progress{length: l.base() + fileSize(l.path(TextFile))}
	if lock, err := os.Stat(l.path(lockFile)); err == nil {
		p.droppedAt = lock.ModTime().UnixNano()
	}
	return p
}

// Close leaves the instances to the writer, which outlives the node.
func (s *Supervisor) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.ensureWriter()
	if s.writer != nil {
		s.writer.release()
		s.writer = nil
	}

	for _, p := range s.pipes {
		p.Close()
	}
	clear(s.pipes)
}

// ensureWriter starts a writer if one is needed and none runs. When a writer fails, the node
// drains the FIFOs once itself, so that instances make progress even if none ever works.
func (s *Supervisor) ensureWriter() {
	if s.writer != nil && s.writer.reap() {
		s.writer = nil
		s.takeOver(errors.New("it has exited"))
	}
	if s.writer != nil || len(s.pipes) == 0 {
		return
	}

	writer, err := startChild(s.limits, slices.Collect(maps.Keys(s.pipes)))
	if err != nil {
		s.takeOver(err)
		return
	}
	s.writer = writer
	s.started(writer.pid)
}

// takeOver does one round of the work of a writer that has failed.
func (s *Supervisor) takeOver(cause error) {
	if time.Since(s.warned) >= warnEvery {
		s.warned = time.Now()
		s.log.Warn("the log writer is not running; will start it again", "error", cause)
	}

	for _, p := range s.pipes {
		p.Drain()
	}
}

func (s *Supervisor) stopWriter() {
	if s.writer != nil {
		s.writer.kill()
		s.writer = nil
	}
}

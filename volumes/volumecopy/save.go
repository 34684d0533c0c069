//go:build linux

package volumecopy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	defaultPauseLimit = 5 * time.Second
	// maxRounds bounds the walks before the pause. They end earlier at one that costs at most cheapRound,
	// or more than three quarters of the one before.
	maxRounds  = 5
	cheapRound = 16 << 20
	// compressionWindow must not exceed maxWindow.
	compressionWindow = 1 << 20
)

// saver writes one stream.
type saver struct {
	cfg   SaveConfig
	now   func() time.Time
	stamp func(*unix.Stat_t) uint64
	seed  uint64

	// out is the compressor, or the spool in the pause.
	out     io.Writer
	checker checker
	// files has what the stream holds of each tree.
	files []map[fileID]*savedFile
	// pieces counts their hashes.
	pieces int

	head, buffer []byte
}

// Save writes trees as one compressed stream, as they are in a pause of their writers. It copies them while the
// writers run, so the pause has only to list the trees and to read what has changed last. It does not wait for w
// in the pause, and returns an error of w unchanged. After any error the stream has no end, and is refused.
// It writes to w from another goroutine, also while it calls the functions of cfg.
func Save(ctx context.Context, w io.Writer, cfg SaveConfig) (Saved, error) {
	return newSaver(cfg).save(ctx, w)
}

func newSaver(cfg SaveConfig) *saver {
	cfg.PauseLimit = cmp.Or(cfg.PauseLimit, defaultPauseLimit)
	if cfg.Pause == nil {
		cfg.Pause = func(context.Context) (func() error, error) { return func() error { return nil }, nil }
	}
	if cfg.Free == nil {
		cfg.Free = func() (Space, error) { return freeSpace(cfg.SpoolDir) }
	}
	if cfg.Progress == nil {
		cfg.Progress = func(Progress) {}
	}

	s := &saver{cfg: cfg, now: time.Now, seed: rand.Uint64(), buffer: make([]byte, pieceSize)}
	s.stamp = func(stat *unix.Stat_t) uint64 { return stampOf(stat, s.seed) }
	for range cfg.Trees {
		s.files = append(s.files, map[fileID]*savedFile{})
	}
	return s
}

func (s *saver) save(ctx context.Context, w io.Writer) (Saved, error) {
	compressor, err := zstd.NewWriter(w, zstd.WithWindowSize(compressionWindow), zstd.WithEncoderConcurrency(2))
	if err != nil {
		return Saved{}, err
	}
	defer compressor.Reset(nil) // waits until nothing writes to w

	s.out = compressor
	if err := s.writeHeader(); err != nil {
		return Saved{}, err
	}
	if err := s.copyLive(ctx); err != nil {
		return Saved{}, err
	}

	last := &spool{dir: s.cfg.SpoolDir, free: s.cfg.Free}
	defer last.close()

	s.out = last
	paused, err := s.copyPaused(ctx)
	if err != nil {
		return Saved{}, err
	}

	s.out = compressor
	if err := last.copyTo(ctx, compressor); err != nil {
		return Saved{}, err
	}
	if err := s.write(&record{kind: recordEnd}); err != nil {
		return Saved{}, err
	}
	return Saved{Contents: s.checker.contents, Paused: paused}, compressor.Close()
}

func (s *saver) writeHeader() error {
	var header streamHeader
	for _, t := range s.cfg.Trees {
		header.Trees = append(header.Trees, treeHeader{Name: t.Name, InstanceOwner: t.InstanceOwner})
	}
	text, err := json.Marshal(header)
	if err != nil {
		return err
	}

	if _, err := io.WriteString(s.out, streamMagic); err != nil {
		return err
	}
	return s.write(&record{kind: recordHeader, payload: text})
}

// write takes the length of a record from its payload, if it has one.
func (s *saver) write(r *record) error {
	if r.hasPayload() {
		r.length = int64(len(r.payload))
	}
	if err := s.checker.accept(r); err != nil {
		return errNeedsDump(fsm.Conflict, "the files changed in the pause, or exceed a limit: %s", strings.TrimPrefix(err.Error(), damagedPrefix))
	}

	s.head = r.appendHead(s.head[:0])
	if _, err := s.out.Write(s.head); err != nil {
		return err
	}
	_, err := s.out.Write(r.payload)
	return err
}

// copyLive copies all files and then those that have changed, until another round would leave no less for the pause.
func (s *saver) copyLive(ctx context.Context) error {
	var before int64
	for number := 1; ; number++ {
		r := &round{saver: s, number: number, progress: s.cfg.Progress}
		if err := r.run(ctx); err != nil {
			return err
		}

		isLast := number == maxRounds || (number > 1 && (r.cost <= cheapRound || r.cost > before/4*3))
		if isLast {
			return s.checkPauseMayFit(r.rereading)
		}
		before = r.cost
	}
}

// checkPauseMayFit spares a program a pause that is sure to fail.
func (s *saver) checkPauseMayFit(rereading time.Duration) error {
	if rereading <= 2*s.cfg.PauseLimit {
		return nil
	}
	return errPauseTooShort("it takes %v to read the files that keep changing, or that are not on ext4, XFS or Btrfs, which is too long for a pause of %v",
		rereading.Round(time.Millisecond), s.cfg.PauseLimit)
}

// copyPaused makes the final round in a pause, which ends on time even if that round hangs in a system call.
func (s *saver) copyPaused(ctx context.Context) (paused time.Duration, err error) {
	resume, err := s.cfg.Pause(ctx)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	resume = sync.OnceValue(resume)

	tooLong := errPauseTooShort("the last changes of the files could not be read in a pause of %v", s.cfg.PauseLimit)
	limited, cancel := context.WithTimeoutCause(ctx, s.cfg.PauseLimit, tooLong)
	defer cancel()
	stopTimer := context.AfterFunc(limited, func() { _ = resume() }) // its error is read below

	r := &round{saver: s, number: maxRounds + 1, pausedAt: began, progress: func(Progress) {}}
	failure := r.run(limited)
	isInTime := stopTimer()
	broken := resume()

	switch {
	case !isInTime:
		return 0, context.Cause(limited)
	case broken != nil:
		return 0, errPauseTooShort("the pause did not hold until the last changes of the files were read: %v", broken)
	}
	return time.Since(began), failure
}

// foreignError keeps an error of the output or the context from being explained as one of the file that is read.
type foreignError struct{ cause error }

// Error implements [error].
func (e foreignError) Error() string { return e.cause.Error() }

func unwrapForeign(err error) error {
	if foreign, is := errors.AsType[foreignError](err); is {
		return foreign.cause
	}
	return err
}

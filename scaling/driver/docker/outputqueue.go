package docker

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"

	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// outputBacklog is how much output waits for a slow client while its command runs.
	outputBacklog = 256 << 10
	// engineBacklog is more than the engine and the pipes before it hold.
	engineBacklog = 4 << 20
	// maxBacklog and maxPieces bound the queue when the engine is slow to respond.
	maxBacklog = 16 << 20
	maxPieces  = 4096
	// minWeight is the least that a piece counts for, so that short lines fill the backlog before they fill the queue.
	minWeight = maxBacklog / maxPieces
	// probeEvery is how often a command whose output waits is looked at, and probeTimeout how long that may take.
	probeEvery   = 250 * time.Millisecond
	probeTimeout = 500 * time.Millisecond
)

// outputQueue stands between the engine and a client that may be slow. Two seconds after a command has ended, the
// engine silently discards the output that it still has. So the queue slows down only a command that is known to run.
type outputQueue struct {
	// life ends when nobody wants the output any more. It is then discarded.
	life      context.Context
	isRunning func() bool

	pieces chan piece
	queued atomic.Int64
	taken  async.Signal

	// limit and probed belong to fill.
	limit  int64
	probed time.Time

	// err is set when ended is closed.
	err   error
	ended chan struct{}
}

type piece struct {
	isStderr bool
	data     []byte
}

func (p piece) weight() int64 { return int64(max(len(p.data), minWeight)) }

func newOutputQueue(life context.Context, isRunning func() bool) *outputQueue {
	return &outputQueue{
		life: life, isRunning: isRunning, pieces: make(chan piece, maxPieces), limit: outputBacklog, ended: make(chan struct{}),
	}
}

// fill reads the engine's stream to its end. That of a terminal has no frames.
func (q *outputQueue) fill(from io.Reader, isTerminal bool) {
	defer close(q.ended)
	defer close(q.pieces)

	stdout := frameWriter(func(b []byte) { q.add(piece{data: bytes.Clone(b)}) })
	stderr := frameWriter(func(b []byte) { q.add(piece{isStderr: true, data: bytes.Clone(b)}) })
	if isTerminal {
		_, q.err = io.Copy(stdout, from)
	} else {
		_, q.err = stdcopy.StdCopy(stdout, stderr, from)
	}

	if errors.Is(q.err, syscall.ECONNRESET) { // it follows all output if the engine has left input unread
		q.err = nil
	}
}

func (q *outputQueue) add(p piece) {
	if !q.awaitSpace() {
		return
	}

	q.queued.Add(p.weight())
	select {
	case q.pieces <- p:
	case <-q.life.Done():
	}
}

func (q *outputQueue) awaitSpace() bool {
	for q.life.Err() == nil {
		taken := q.taken.Wait()
		if q.queued.Load() >= outputBacklog && time.Since(q.probed) >= probeEvery {
			q.probe()
		}
		if q.queued.Load() < q.limit {
			return true
		}

		select {
		case <-taken:
		case <-time.After(probeEvery):
		case <-q.life.Done():
		}
	}
	return false
}

func (q *outputQueue) probe() {
	q.limit = outputBacklog
	if !q.isRunning() {
		q.limit = min(q.queued.Load()+engineBacklog, maxBacklog)
	}
	q.probed = time.Now()
}

// copyTo writes the output until it has ended.
func (q *outputQueue) copyTo(stdout, stderr io.Writer) error {
	for {
		var p piece
		var open bool
		select {
		case p, open = <-q.pieces:
		case <-q.life.Done():
			return q.life.Err()
		}
		if !open {
			return cmp.Or(q.life.Err(), engineError(q.err))
		}

		to := stdout
		if p.isStderr {
			to = stderr
		}
		if _, err := to.Write(p.data); err != nil {
			return err
		}

		q.queued.Add(-p.weight())
		q.taken.Fire()
	}
}

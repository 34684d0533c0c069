package volumebackup

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client/console"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// catchUpTimeout is how long this node may take to apply the state of a request.
	catchUpTimeout = 30 * time.Second
	// watchEvery is how often a job checks that it is still wanted, and reports that it has made progress.
	watchEvery = time.Second
)

func (s *Service) accept(stream net.Conn) {
	conn := console.OverStream(stream)
	if !s.serving.Go(func() { s.serve(conn) }) {
		conn.Close()
	}
}

func (s *Service) serve(conn *console.Conn) {
	var req request
	stop := context.AfterFunc(s.life, conn.Close)
	err := conn.ReadOpen(&req)
	stop()
	if err != nil {
		conn.Close()
		return
	}

	_ = console.Serve(s.life, conn, func(ctx context.Context) (console.Command, error) { // the asking node reports a failure
		j := &job{service: s, request: req}
		j.ctx, j.cancel = context.WithCancelCause(ctx)
		j.input, j.feed = io.Pipe()
		return j, nil
	})
}

// job is the save or restore of a request, as a [console.Command].
type job struct {
	request
	service *Service
	queue   *queue

	ctx    context.Context
	cancel context.CancelCauseFunc
	input  *io.PipeReader
	feed   *io.PipeWriter
}

// Write implements [console.Command].
func (j *job) Write(b []byte) (int, error) { return j.feed.Write(b) }

// CloseInput implements [console.Command].
func (j *job) CloseInput() error { return j.feed.Close() }

// Resize implements [console.Command].
func (j *job) Resize(uint16, uint16) error { return nil }

// Close implements [console.Command].
func (j *job) Close() { j.abort(context.Canceled) }

func (j *job) abort(cause error) {
	j.cancel(cause)
	_ = j.input.Close() // it always succeeds
}

// Wait implements [console.Command]. It does the work.
func (j *job) Wait(stdout, stderr io.Writer) (console.Exit, error) {
	if err := j.admit(); err != nil {
		return console.Exit{}, err
	}

	j.queue = &queue{} // a restore waits for no save: its group is down meanwhile
	if !j.Restore {
		j.queue = j.service.join(j.Group)
		defer j.service.leave(j.Group)
	}

	watching, stop := context.WithCancel(j.ctx)
	var wg sync.WaitGroup
	wg.Go(func() { j.watch(watching, stderr) })

	res, err := j.run(stdout)
	stop()
	wg.Wait()

	if err != nil && j.ctx.Err() != nil {
		err = context.Cause(j.ctx)
	}
	if err != nil {
		return console.Exit{}, err
	}
	return console.Exit{}, json.NewEncoder(stderr).Encode(res)
}

// admit checks the request against a state that is at least as new as the asking node's.
func (j *job) admit() error {
	ctx, cancel := context.WithTimeout(j.ctx, catchUpTimeout)
	defer cancel()

	if _, err := j.service.cfg.Cluster.WaitIndex(ctx, j.Index); err != nil {
		return j.errBehind()
	}
	return j.check()
}

func (j *job) errBehind() error {
	return fsm.Errorf(fsm.Unavailable, "node", j.service.cfg.Node, "is behind the cluster").WithHint("see: paceline cluster status")
}

func (j *job) run(stdout io.Writer) (result, error) {
	if j.Restore {
		return j.restore()
	}

	done, err := j.queue.awaitTurn(j.ctx)
	if err != nil {
		return result{}, err
	}
	defer done()

	return j.save(writerFunc(func(b []byte) (int, error) {
		j.queue.isSending.Store(true)
		defer j.queue.isSending.Store(false)
		return stdout.Write(b)
	}))
}

// watch ends a job whose volumes are no longer those of its request. It reports only real progress, so that the asking
// node notices a disk that hangs.
func (j *job) watch(ctx context.Context, signs io.Writer) {
	reported := j.queue.progress.Load()
	for async.Sleep(ctx, watchEvery) {
		if _, err := j.checkState(); err != nil {
			j.abort(err)
			return
		}

		if progress := j.queue.progress.Load(); progress != reported || j.queue.isSending.Load() {
			reported = progress
			_, _ = io.WriteString(signs, "\n") // the job ends with its connection
		}
	}
}

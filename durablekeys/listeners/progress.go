package listeners

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
)

const (
	// maxProgress is how many bytes of progress may wait at the node that runs a task, and for each poller of its key.
	maxProgress = 256 << 10
	// lastProgressWait bounds by how long a run's last progress delays its result.
	lastProgressWait = time.Second
)

func sizeOf(frames [][]byte) (size int) {
	for _, f := range frames {
		size += len(f)
	}
	return size
}

// relay sends the progress of one run to its key's leader, one call at a time.
type relay struct {
	caller turns.Caller
	call   progressCall
	sender sync.WaitGroup

	mu        sync.Mutex
	waiting   [][]byte
	bytes     int
	isSending bool
	// isFinished drops the frames of a run that goes on without its caller, as when the node stops.
	isFinished bool
}

// Relay implements [turns.Audience].
func (h *Hub) Relay(ctx context.Context, group string, keyspace uint64, run entries.TaskRef) (show func([]byte), finish func()) {
	ctx, cancel := context.WithCancel(ctx)
	r := &relay{caller: h.cfg.Caller, call: progressCall{Group: group, Keyspace: keyspace, Key: []byte(run.Key), Task: run.ID, Run: run.Run}}

	finish = func() {
		defer cancel()
		defer time.AfterFunc(lastProgressWait, cancel).Stop()
		r.finish()
	}
	return func(frame []byte) { r.show(ctx, frame) }, finish
}

// finish waits until the frames so far have been sent.
func (r *relay) finish() {
	r.mu.Lock()
	r.isFinished = true
	r.mu.Unlock()

	r.sender.Wait()
}

// show drops a frame while too many are waiting.
func (r *relay) show(ctx context.Context, frame []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.isFinished || r.bytes >= maxProgress {
		return
	}

	r.waiting = append(r.waiting, frame)
	r.bytes += len(frame)
	if !r.isSending {
		r.isSending = true
		r.sender.Go(func() { r.send(ctx) })
	}
}

func (r *relay) send(ctx context.Context) {
	c := r.call
	for c.Frames = r.take(); c.Frames != nil; c.Frames = r.take() {
		_, _ = call{Progress: &c}.send(ctx, r.caller, c.Group, string(c.Key)) // a repeat could show them twice
	}
}

func (r *relay) take() (frames [][]byte) {
	r.mu.Lock()
	defer r.mu.Unlock()

	frames = r.waiting
	r.waiting, r.bytes, r.isSending = nil, 0, frames != nil
	return frames
}

// serveProgress keeps frames for the next polls, unless their task has ended or has another run.
func (h *Hub) serveProgress(ctx context.Context, c *progressCall) error {
	ref := entries.TaskRef{Key: string(c.Key), ID: c.Task, Run: c.Run}
	run := func(shard entries.Shard, _ time.Time) (entries.Result, error) {
		if at, isRunning := ref.ProgressCursor(shard); isRunning {
			h.subs.show(keyID{c.Group, ref.Key}, progress{At: at, Frames: c.Frames})
		}
		return entries.Result{}, nil
	}
	_, err := h.cfg.Store.Apply(ctx, &turns.Step{Group: c.Group, Key: ref.Key, Keyspace: c.Keyspace, OnlyReads: true, Run: run})
	return err
}

package turns

import (
	"context"
	"strconv"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
)

// This file has the openings and frames of listeners, which are requests. Package listeners has what is no turn (ADR 136).

// CallsAudience is the first byte of a call for an [Audience].
const CallsAudience = 'l'

// Audience is what a runner needs of package listeners.
type Audience interface {
	// Serve responds to a call that begins with CallsAudience.
	Serve(ctx context.Context, call []byte) ([]byte, error)
	// Wake says that a key may have a new publication, which need not be committed.
	Wake(group, key string)
	// Relay passes the frames that a run shows to its key's listeners. show never waits. finish sends what is left, and ends it.
	Relay(ctx context.Context, group string, keyspace uint64, run entries.TaskRef) (show func(frame []byte), finish func())
}

// Opening is a listener that its turn has accepted.
type Opening struct {
	Group, Key, ID string
	// Keyspace is the ID of the data that stores it, and Cursor is that of its turn.
	Keyspace uint64
	Cursor   durablekeys.Cursor
}

// Open runs an opening turn, like [Client.TakeTurn]. The opening is nil unless the response has accepted it.
func (c *Client) Open(ctx context.Context, group, key string, head []byte, client durablekeys.Client) ([]byte, *Opening, error) {
	parsed, err := turnjson.ParseRequest(head, nil)
	if err != nil {
		return nil, nil, err
	}
	r, err := c.newRequest(group, key)
	if err != nil {
		return nil, nil, err
	}

	defer c.giveOwnReceipt(r)()
	r.listener, r.fields = r.id, parsed.OpenFields(r.id)
	r.trace, r.traceState = parsed.Trace()
	a := c.send(ctx, r, client)
	switch {
	case a.err != nil || !turnjson.IsSuccess(a.response):
		return a.response, nil, a.err
	case a.opened == durablekeys.Cursor{}:
		return nil, nil, fsm.Errorf(fsm.UnknownOutcome, "", "", "the listener was closed before its client got the response")
	}
	return a.response, &Opening{Group: group, Key: key, ID: r.id, Keyspace: a.keyspace, Cursor: a.opened}, nil
}

// TakeFrame runs the turn of a listener's numberth frame. Its error has the kind Moved if the listener has ended. After any error
// the frame may have taken effect, and its number makes a repeat safe.
func (c *Client) TakeFrame(ctx context.Context, o *Opening, number uint64, f durablekeys.Frame, client durablekeys.Client) error {
	r, err := c.newRequest(o.Group, o.Key)
	if err != nil {
		return err
	}

	r.listener, r.frame, r.keyspace = o.ID, number, o.Keyspace
	r.id, r.fields = derivedID(durablekeys.KindFrame, o.ID, strconv.FormatUint(number, 10)), turnjson.FrameFields(o.ID, f)
	a := c.send(ctx, r, client)
	if a.err == nil && turnjson.IsFailure(a.response) {
		return fsm.Errorf(durablekeys.BadReply, "", "", "the program has replied to a frame with a status of 500 or more")
	}
	return a.err
}

// serveListener makes the turn of a request an opening or a frame.
func (t *turn) serveListener(q *request) {
	t.listener, t.keyspace, t.needs = q.listener, q.keyspace, fsm.HandlesListeners
	if q.frame == 0 {
		t.Opens = q.listener
	} else {
		t.Cause = entries.FrameRef{Listener: q.listener, Number: q.frame}
	}
}

// name returns the turn's kind as its program gets it.
func (t *turn) name() string {
	switch {
	case t.kind() != "":
		return t.kind()
	case t.question != nil:
		return durablekeys.KindQuestion
	case t.Opens != "":
		return durablekeys.KindOpen
	case t.listener != "":
		return durablekeys.KindFrame
	}
	return durablekeys.KindRequest
}

// notePublication wakes the polls of the turn's key.
func (t *turn) notePublication(e *entries.Effects) {
	if t.cfg.Audience != nil && (e.Accepts || e.HasListeners()) {
		t.cfg.Audience.Wake(t.group, t.Key)
	}
}

// relayProgress returns the [durablekeys.Run.Progress] of a task's run, and the function that must follow the run.
func (j *taskJob) relayProgress(ctx context.Context, task *entries.Task) (progress func(line []byte) bool, finish func()) {
	show, finish := func([]byte) {}, func() {}
	if j.cfg.Audience != nil && Handles(j.cfg.Cluster.State(), j.job.Group, j.job.Key, fsm.HandlesListeners) {
		show, finish = j.cfg.Audience.Relay(ctx, j.job.Group, j.job.Shard.Keyspace, entries.TaskRef{Key: j.job.Key, ID: task.ID, Run: task.Run})
	}

	number := 0
	return func(line []byte) bool {
		shown := turnjson.ProgressOf(line)
		if shown != nil {
			number++
			show(turnjson.ProgressFrame(&task.WaitingTask, number, shown))
		}
		return shown != nil
	}, finish
}

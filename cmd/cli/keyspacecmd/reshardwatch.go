package keyspacecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

const (
	// reshardPoll bounds a blocking read, because the number of copied keys is not in the state.
	reshardPoll = 500 * time.Millisecond
	// reshardLogEvery is the time between lines of progress without a terminal.
	reshardLogEvery = 5 * time.Second
	// pauseRecordedWithin is how long to wait for the length of the pause, which a new leader never records.
	pauseRecordedWithin = 2 * time.Second
)

// reshardWatch follows one reshard to its end.
type reshardWatch struct {
	out        *output.Printer
	c          *client.Client
	keyspace   string
	generation uint64
	// copies is false for a keyspace with owners, whose writes the cluster does not pause.
	copies bool

	// index is that of the newest state seen, and status the reshard in it.
	index    uint64
	status   *client.ReshardStatus
	loggedAt time.Time
}

// run follows the reshard for at most limit. It returns nil once the keyspace has switched to the new layout.
func (w *reshardWatch) run(ctx context.Context, limit time.Duration) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	err := w.follow(limited)
	w.out.Progress("")

	continues := fmt.Sprintf("the reshard continues; see `paceline keyspace status %s`, or stop it: paceline keyspace reshard %[1]s --abort", w.keyspace)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return &client.Problem{Title: "Interrupted", Code: fsm.Internal, Detail: "interrupted" + w.lastSeen(), Hint: continues}
	case errors.Is(limited.Err(), context.DeadlineExceeded):
		return &client.Problem{Title: "Timeout", Code: client.CodeTimeout, Detail: fmt.Sprintf("timed out after %s%s", limit, w.lastSeen()), Hint: continues}
	}

	if p, is := errors.AsType[*client.Problem](err); is && exit.CodeOf(err) == exit.NoLeader {
		p.Hint = continues
	}
	return err
}

func (w *reshardWatch) lastSeen() string {
	if w.status == nil {
		return ""
	}
	return ": " + w.status.Explanation
}

func (w *reshardWatch) follow(ctx context.Context) error {
	for w.status == nil || !w.status.HasEnded() {
		if err := w.poll(ctx); err != nil {
			return err
		}
		w.showProgress()
	}

	if w.status.State == fsm.ReshardAborted {
		return fmt.Errorf("the reshard of keyspace %s was %s; the keyspace keeps its layout", w.keyspace, output.EscapeField(w.status.Explanation))
	}
	w.awaitPause(ctx)
	return nil
}

// poll reads the reshard's status after a change or a short wait. If the node is behind, it repeats the read with strong
// consistency.
func (w *reshardWatch) poll(ctx context.Context) error {
	var meta client.Meta
	st, err := w.c.ReshardStatus(ctx, w.keyspace, client.Capture(&meta), client.WithIndex(w.index, reshardPoll))
	if client.CodeOf(err) == fsm.NotFound || (err == nil && meta.Index < w.index) {
		st, err = w.c.ReshardStatus(ctx, w.keyspace, client.Capture(&meta), command.Strong)
	}
	if err != nil {
		return err
	}

	if st.Generation != w.generation {
		return fsm.Errorf(fsm.Conflict, "keyspace", w.keyspace, "has begun another reshard since").
			WithHint("see its layout: paceline keyspace status %s", w.keyspace)
	}
	w.index, w.status = meta.Index, st
	return nil
}

// awaitPause waits briefly until the leader has recorded how long writes were paused. The reshard has succeeded, so it ignores
// errors.
func (w *reshardWatch) awaitPause(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, pauseRecordedWithin)
	defer cancel()

	for w.copies && w.status.Paused == 0 {
		if w.poll(ctx) != nil {
			return
		}
	}
}

func (w *reshardWatch) showProgress() {
	switch {
	case w.status.HasEnded():
	case output.IsTerminal(w.out.Stderr):
		w.out.Progress("%s", w.status.Explanation)
	case w.out.ForPeople() && time.Since(w.loggedAt) >= reshardLogEvery:
		w.loggedAt = time.Now()
		w.out.Notef("%s", w.status.Explanation)
	}
}

// ShowReshard prints the line of a status about a reshard, if there is one.
func ShowReshard(out *output.Printer, w io.Writer, st *client.ReshardStatus) {
	switch {
	case st == nil:
	case st.HasEnded():
		_, _ = output.Printf(w, "last reshard, %s ago: %s\n", out.Age(st.EndedAt), st.Explanation)
	default:
		_, _ = output.Printf(w, "resharding %s to %s, for %s: %s\n", st.Keyspace, format.Count(st.Shards, "shard"), out.Age(st.StartedAt), st.Explanation)
	}
}

// sayWithStatus prints a sentence. Programs get the sentence and the reshard's status in one object.
func sayWithStatus(out *output.Printer, st *client.ReshardStatus, format string, args ...any) error {
	if !out.ForPrograms() {
		return out.Say(format, args...)
	}
	return out.Encode(struct {
		client.Done
		*client.ReshardStatus
	}{client.Done{Message: fmt.Sprintf(format, args...)}, st})
}

// Package backupschedule is the leader's loop that saves scheduled backups, and deletes old ones. See DESIGN.md.
package backupschedule

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// checkEvery is the pause between two looks at the schedules.
	checkEvery = time.Second
	// proposeTimeout bounds one proposal, and proposeTries how often a result is proposed.
	proposeTimeout = 10 * time.Second
	proposeTries   = 10
	// pruneTimeout bounds the deletion of old backups.
	pruneTimeout = 10 * time.Minute
	// stopGrace is how long canceled work may take to clean up before it is abandoned.
	stopGrace = 2 * time.Second
)

// Cluster is what a [Loop] needs of the cluster.
type Cluster interface {
	State() *fsm.State
	Now() time.Time
	Propose(ctx context.Context, c fsm.Command) (fsm.Result, error)
}

// Target is where the backups of a schedule are stored.
type Target interface {
	// Put stores what write writes under a name, unless verify rejects what is read back. unverified says why a stored file
	// could not be read back. Nothing partial ever has that name, but a whole file may have it after an error.
	Put(ctx context.Context, name string, write func(io.Writer) error, verify func(io.Reader) error) (unverified string, err error)
	List(ctx context.Context, prefix string) ([]string, error)
	Delete(ctx context.Context, name string) error
	// DeleteUnfinished deletes what interrupted calls of Put have left.
	DeleteUnfinished(ctx context.Context, prefix string) error
	// Location returns where a file is, for people. It ends in the name.
	Location(name string) string
}

// HangingTarget is a [Target] whose calls cannot time out by themselves.
type HangingTarget interface {
	// OnHang has a function called when a call has made no progress for too long.
	OnHang(abandon func(cause error))
}

// Loop is the leader's task that saves the backups of schedules, one at a time.
type Loop struct {
	Node    string
	Cluster Cluster
	// Save writes one whole backup, and returns its size, its checksum and what it leaves out.
	Save func(ctx context.Context, w io.Writer, exclude []string) (fsm.BackupOutcome, error)
	// Open returns the target of a schedule.
	Open func(ctx context.Context, b *fsm.BackupSchedule) (Target, error)
	Log  *slog.Logger

	// busy has the schedules whose target is in use, perhaps by abandoned work of an earlier term.
	busy sync.Map
}

// Run works until ctx ends.
func (l *Loop) Run(ctx context.Context, term uint64) error {
	ctx = fsm.WithActor(ctx, "backup schedule")
	for async.Sleep(ctx, checkEvery) {
		l.endInterrupted(ctx, term)

		start, isDue := l.nextDue()
		if !isDue {
			continue
		}

		start.Term, start.Node = term, l.Node
		b, err := l.propose(ctx, start)
		if err == nil {
			l.attempt(ctx, term, b)
		}
	}
	return nil
}

// endInterrupted records the attempts as failed that the state has as running. This loop runs none between its passes.
func (l *Loop) endInterrupted(ctx context.Context, term uint64) {
	for name, b := range l.Cluster.State().BackupSchedules.All() {
		if running := b.Status.Running; running.ID != 0 {
			outcome := fsm.BackupOutcome{Error: "interrupted, because " + running.Node + " stopped or lost its leadership"}
			_, _ = l.propose(ctx, fsm.EndBackupAttempt{Term: term, Schedule: name, Attempt: running.ID, Outcome: outcome}) // or the next pass does
		}
	}
}

// nextDue returns the start of the due schedule that has not run for longest, so that none starves the others.
func (l *Loop) nextDue() (next fsm.StartBackupAttempt, found bool) {
	var lastRun uint64
	for _, b := range l.Cluster.State().BackupSchedules.All() {
		start, isDue := planStart(b, l.Cluster.Now())
		if isDue && (!found || b.Status.Last.ID < lastRun) {
			next, found, lastRun = start, true, b.Status.Last.ID
		}
	}
	return next, found
}

// propose returns the schedule as a command has left it, if the command returns that.
func (l *Loop) propose(ctx context.Context, c fsm.Command) (*fsm.BackupSchedule, error) {
	limited, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()

	result, err := l.Cluster.Propose(limited, c)
	if err != nil && ctx.Err() == nil && !isRefusal(err) {
		l.Log.Warn("cannot record the progress of a scheduled backup", "command", c.Name(), "error", err)
	}

	b, _ := result.Value.(*fsm.BackupSchedule)
	return b, err
}

// isRefusal reports whether a command no longer fits the schedule or the term.
func isRefusal(err error) bool {
	kind := fsm.KindOf(err)
	return kind == fsm.Conflict || kind == fsm.NotFound
}

func (l *Loop) open(ctx context.Context, b *fsm.BackupSchedule, abandon func(cause error)) (Target, error) {
	target, err := l.Open(ctx, b)
	if hanging, mayHang := target.(HangingTarget); mayHang && err == nil {
		hanging.OnHang(abandon)
	}
	return target, err
}

// errCanceled ends the work for an attempt that the state no longer has.
var errCanceled = errors.New("the schedule was changed or deleted")

// supervise runs work on a schedule's target until it ends, its time is up, the target hangs, or isWanted returns false for the schedule.
// Calls to a dead file server ignore contexts, so work that does not stop is abandoned.
func (l *Loop) supervise[T any](ctx context.Context, b *fsm.BackupSchedule, timeout time.Duration, isWanted func(*fsm.BackupSchedule) bool, work func(context.Context, Target) (T, error)) (none T, err error) {
	name := b.Name
	if _, isBusy := l.busy.LoadOrStore(name, true); isBusy {
		return none, errors.New("an earlier attempt still hangs; check the target, or restart the node")
	}

	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("not finished within %s", timeout))
	defer cancel()

	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		var value T
		target, err := l.open(ctx, b, stop)
		if err == nil {
			value, err = work(ctx, target)
		}
		l.busy.Delete(name)
		done <- result{value, err}
	}()

	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case r := <-done:
			if r.err != nil && ctx.Err() != nil {
				return r.value, context.Cause(ctx)
			}
			return r.value, r.err
		case <-tick.C:
			if b, exists := l.Cluster.State().BackupSchedules.Get(name); !exists || !isWanted(b) {
				stop(errCanceled)
			}
		case <-ctx.Done():
		}
	}

	select {
	case <-done:
	case <-time.After(stopGrace):
	}
	return none, context.Cause(ctx)
}

package sim

import (
	"context"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turns"
)

// The bugs of late responses.
const (
	// BugEarlyLateResponse: a waiting client gets its response before the turn that gives it is committed.
	BugEarlyLateResponse Bug = "a late response does not wait for its commit"
	// BugSecondResponse: a receipt that has its response passes for one that waits.
	BugSecondResponse Bug = "a second response replaces the first"
)

// isWanted leaves the desks out of a run that looks for another bug.
func (d *desks) isWanted() bool {
	bug := d.t.w.opt.Bug
	return bug == BugNone || bug == BugEarlyLateResponse || bug == BugSecondResponse
}

// plant returns the store as the turns of desks see it, with the planted bug if there is one.
func (d *desks) plant(s turns.Store) turns.Store {
	if bug := d.t.w.opt.Bug; bug != BugNone && d.isWanted() {
		return buggyLateStore{s, bug}
	}
	return s
}

type buggyLateStore struct {
	turns.Store
	bug Bug
}

// Apply implements [turns.Store].
func (b buggyLateStore) Apply(ctx context.Context, original *turns.Step) (turns.Pending, error) {
	if !isDesk(original.Key) {
		return b.Store.Apply(ctx, original)
	}

	step := *original
	if b.bug == BugSecondResponse && step.MovesMessages {
		step.Run = func(s entries.Shard, now time.Time) (entries.Result, error) {
			return original.Run(stillWaitingShard{s}, now)
		}
	}

	pending, err := b.Store.Apply(ctx, &step)
	if b.bug == BugEarlyLateResponse && step.OnlyReads && pending != nil {
		pending = waitingWith(pending, func(context.Context) error { return nil })
	}
	return pending, err
}

// stillWaitingShard shows each receipt with a deferral in the place of its response.
type stillWaitingShard struct{ entries.Shard }

// Get implements [entries.Shard].
func (s stillWaitingShard) Get(name string) (string, bool) {
	value, exists := s.Shard.Get(name)
	if start, _, hasResponse := strings.Cut(value, "HTTP/1.1 "); hasResponse && name[0] == 'r' {
		value = start + entries.Deferral
	}
	return value, exists
}

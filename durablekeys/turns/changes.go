package turns

import (
	"context"
	"iter"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// changeInterval limits how often [AwaitChange] returns, because thousands of calls can wait while the state changes constantly.
const changeInterval = 50 * time.Millisecond

// Watcher reports the changes of a node's state.
type Watcher interface {
	// Watch yields the changes after an index, until ctx ends or it yields an error.
	Watch(ctx context.Context, from uint64) iter.Seq2[fsm.ChangeSet, error]
}

// AwaitChange waits until the node's state may differ from st, and returns false once ctx has ended. It runs no timer while
// the state is unchanged, so a call that waits in an idle cluster costs no CPU.
func AwaitChange(ctx context.Context, w Watcher, st *fsm.State) bool {
	for range w.Watch(ctx, st.Index()) { //nolint:errcheck // after an error, the state may have changed too
		break
	}
	return async.Tick(ctx, changeInterval)
}

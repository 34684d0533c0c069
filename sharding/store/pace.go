package store

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// Bulk copies share the processors, disks and network of both nodes with requests and with Raft.
// They are sent in small calls with pauses, so that a request waits for one small call at most.
const (
	// copyBatchBytes is about the most that one call of a bulk copy carries.
	copyBatchBytes = 128 << 10
	// After a call, the link rests copyRest times as long as the call took. A busy node responds
	// slowly, and so gets more rest.
	copyRest = 3
	// maxCopyRest keeps a copy going when calls are slow because the node is far away.
	maxCopyRest = 40 * time.Millisecond
)

// urgent reports whether messages for a store bypass the bulk copies. They do if writes to the
// shard wait for that store, as they do for every in-sync replica while a new leader compares its
// entries with theirs. The caller has the shard's lock.
func (s *shard) urgent(store uint64) bool {
	return s.Streams(store) || slices.Contains(s.Row().InSync, store)
}

// copyBulk makes one call of the bulk copies to a node, and then rests. A copy that is slower
// than the writes to its shard would never end, so it goes at full speed.
func (e *engine) copyBulk(ctx context.Context, l *link) error {
	if l.isOutrun {
		return e.send(ctx, l, batchBytes)
	}

	began := time.Now()
	if err := e.send(ctx, l, copyBatchBytes); err != nil {
		return err
	}

	async.Sleep(ctx, min(copyRest*time.Since(began), maxCopyRest))
	return nil
}

package store

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// stallSeconds is how long nothing must arrive for any missing shard before those shards count as unobtainable.
// It is far above a call's timeout, an election, or the replacement of a shard's leader.
const stallSeconds = 30

// isCopyingStalled reports whether the store waits in vain for its missing shards, for example behind a broken link.
// Silence is the evidence, because leaders send the copies: the store's own calls may well succeed.
func (rd *readiness) isCopyingStalled() bool { return rd.silentSeconds.Load() >= stallSeconds }

// noteCopying ends a stall if a message has arrived for a shard in which the store is not in sync.
func (rd *readiness) noteCopying(row fsm.Replicas) {
	if !rd.caughtUp.Load() && !slices.Contains(row.InSync, rd.e.number) {
		rd.silentSeconds.Store(0)
	}
}

// countSilence counts the seconds that the store waits for obtainable shards, until it has caught up. A second
// does not count while the node is frozen or cut off from the cluster: then its state may be old.
func (rd *readiness) countSilence(ctx context.Context) {
	for !rd.caughtUp.Load() && async.Sleep(ctx, time.Second) {
		st := rd.e.cluster.State()
		self, isRegistered := st.Nodes.Get(rd.e.node)
		if !isRegistered {
			continue
		}

		if _, isAnyObtainable := rd.missingShards(st, self); !isAnyObtainable {
			rd.silentSeconds.Store(0)
			continue
		}
		if rd.e.follows(ctx) != nil {
			continue
		}

		if rd.silentSeconds.Add(1) == stallSeconds {
			rd.e.log.Warn("no copy arrives for this node's missing shards, so they do not delay its readiness; look for a broken link or a slow replica in paceline status",
				"waited", stallSeconds*time.Second)
		}
	}
}

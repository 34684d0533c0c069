package sim

import (
	"context"
	"slices"
	"time"
)

// CheckServes is the name of the check that a healthy majority serves while a fault lasts.
const CheckServes = "the majority serves"

const (
	// serveWithin is how long writes may fail at a healthy node of a healthy majority.
	serveWithin = 10 * time.Second
	// walledKeysWithin is that time for keys beside a wall. The links to a follower must be judged first, and a restarted
	// replica waits 20 s if the only other one in sync is behind the wall.
	walledKeysWithin = 30 * time.Second
)

// watchService checks, until ctx ends, that an outage of one machine stops no writes at the others for long.
func (w *World) watchService(ctx context.Context) {
	if w.opt.Outage == PowerMajority || w.removalPending.Load() {
		return
	}

	failing := onsets[Trouble]{}
	for pause(ctx, statusEvery) == nil {
		if w.isWallRising.Load() {
			continue
		}

		askedAt := time.Now()
		probes := w.probeNodes(slices.DeleteFunc(w.members(), w.isHarmed))
		if ctx.Err() != nil {
			return
		}

		failing = failing.next(w.clientTroubles(probes), askedAt)
		for t := range failing {
			if limit, isDemanded := w.limitOf(t); isDemanded && failing.lasted(t, limit, askedAt) {
				w.violate(CheckServes, "%s for %s, during the outage %q", t, limit, w.opt.Outage)
				return
			}
		}
	}
}

// limitOf returns how long the errors of a client may last. Earlier faults may have left a shard without a spare replica.
func (w *World) limitOf(t Trouble) (limit time.Duration, isDemanded bool) {
	switch {
	case t.Kind == WritesFail:
		return serveWithin, true
	case w.opt.Outage == WallFollower, w.opt.Outage == WallLeader:
		return walledKeysWithin, len(w.opt.Faults) == 0
	}
	return serveWithin, len(w.opt.Faults) == 0
}

// isHarmed reports whether a fault of a machine's process, disk or network excuses the errors of its clients.
func (w *World) isHarmed(m *machine) bool {
	c, _ := m.process()
	isFull, isStalled := m.disk.faults()
	return c == nil || isFull || isStalled || w.netFaults.isolates(m) || w.netFaults.walls(m)
}

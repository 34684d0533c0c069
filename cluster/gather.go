package cluster

import "time"

// maxGather limits the wait for further writes.
const maxGather = 10 * time.Millisecond

// gather decides when the queued writes are sent as a batch. Each entry costs the
// whole cluster messages and fsyncs, however few commands it has, so writes are
// best sent together. But a write should not wait for others that do not come.
// Two rules decide:
//
//   - Clients that were just answered send their next write at about the same
//     time. So after an answer the queue may grow for a batch's usual time,
//     until these clients are back. Otherwise the first write would travel
//     alone, and all others would wait for it.
//   - While a batch is under way, a second one only takes processor time from
//     it. So writes wait for the first batch, unless it is late.
//
// A single client never waits, because no other write is expected. The first rule
// is that of commit_delay and commit_siblings in PostgreSQL, with both numbers
// taken from the load. It is not safe for concurrent use.
type gather struct {
	usual time.Duration // smoothed time of a batch, from sealing to its answer
	want  int           // writes expected in the queue soon
	until time.Time     // end of the wait for them
}

// flight is the size and the start of a batch under way.
type flight struct {
	size  int
	since time.Time
}

// answered records the end of a batch, while queued other writes are waiting.
func (g *gather) answered(f flight, queued int, now time.Time) {
	took := now.Sub(f.since)
	if g.usual == 0 {
		g.usual = took
	}
	g.usual += (took - g.usual) / 8
	g.want, g.until = queued+f.size, now.Add(min(g.usual, maxGather))
}

// hold returns how long the queue should still grow, 0 when it should be sent
// now. newest is the last batch under way, or the zero value.
func (g *gather) hold(queued int, newest flight, now time.Time) time.Duration {
	if queued >= maxBatchCommands {
		return 0
	}
	if queued < g.want && now.Before(g.until) {
		return g.until.Sub(now)
	}
	if late := newest.since.Add(2 * min(g.usual, maxGather)); now.Before(late) {
		return late.Sub(now)
	}
	return 0
}

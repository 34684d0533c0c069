package cluster

import (
	"cmp"
	"context"
	"hash/crc32"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
)

// maxCompared bounds the entries in one comparison.
const maxCompared = 1024

// entryID identifies an entry also across two histories that have used the same term.
type entryID struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// Time is the state's time at the entry, in nanoseconds.
	Time int64 `json:"time"`
	// Sum is the checksum of the entry's data, or 0 if that is not known.
	Sum uint32 `json:"sum,omitempty"`
}

// lastApplied returns the ID of a state's last entry, without its checksum.
func lastApplied(s *fsm.State) entryID {
	return entryID{Index: s.Index(), Term: s.Term(), Time: nanoseconds(s.Time())}
}

// sumOf returns the checksum of an intact command, and otherwise 0.
func sumOf(l *raft.Log) uint32 {
	if l.Type != raft.LogCommand || fsm.CheckEntry(l.Data) != nil {
		return 0
	}
	return crc32.ChecksumIEEE(l.Data)
}

// finding says whether a node's history has an entry. Nodes exchange these numbers.
type finding int

const (
	entryUnknown finding = iota // it has left the log, and the spans do not reach it
	entryPresent
	entryMissing
	entryDiffers // another entry has its index and term, which Raft cannot notice
)

func (f finding) isLost() bool { return f == entryMissing || f == entryDiffers }

// comparison asks a leader which of some entries it has. The response is a [finding] for each.
type comparison struct {
	Node string `json:"node"`
	// Term is the asking node's, and LeaderTerm the one in which it was contacted.
	Term       uint64    `json:"term"`
	LeaderTerm uint64    `json:"leaderTerm"`
	Entries    []entryID `json:"entries"`
}

// history reads which entries this node has, in its log or before it.
type history struct {
	logs  *logStore
	spans *termSpans
}

// find looks entries up in a history that ends at index last.
func (h history) find(entries []entryID, last uint64) []finding {
	spans := h.spans.get()
	found := make([]finding, len(entries))
	for k, e := range entries {
		var l raft.Log
		switch {
		case e.Index > last:
			found[k] = entryMissing
		case h.logs.GetLog(e.Index, &l) != nil:
			found[k] = findInSpans(spans, e)
		default:
			found[k] = compareEntry(&l, e, spans)
		}
	}
	return found
}

// compareEntry compares an entry of the log with another node's at the same index.
func compareEntry(l *raft.Log, e entryID, spans []termSpan) finding {
	sum := sumOf(l)
	switch {
	case l.Term != e.Term:
		return entryMissing
	case sum != 0 && e.Sum != 0 && sum != e.Sum:
		return entryDiffers
	case e.Sum != 0 && l.Type != raft.LogCommand:
		return entryDiffers
	case e.Sum == 0 && sum != 0 && timeOf(l) > e.Time: // only a repeated batch is newer than the state after it
		return findInSpans(spans, e)
	}
	return entryPresent
}

// timeOf returns the time of a command in nanoseconds, or 0 if it cannot be read.
func timeOf(l *raft.Log) int64 {
	e, err := fsm.DecodeEntry(l.Data)
	if err != nil {
		return 0
	}
	return nanoseconds(e.Time)
}

// commands returns the IDs of at most limit commands of the log, from an index on. since is the state's time before it.
func (h history) commands(from, to uint64, since int64, limit int) (list []entryID) {
	for index := from; index <= to && len(list) < limit; index++ {
		var l raft.Log
		if h.logs.GetLog(index, &l) == nil && l.Type == raft.LogCommand {
			since = max(since, timeOf(&l))
			list = append(list, entryID{Index: index, Term: l.Term, Time: since, Sum: sumOf(&l)})
		}
	}
	return list
}

// newest returns the ID of a state's last entry, and those of the commands that follow it in the log.
func (h history) newest(s *fsm.State, last uint64) []entryID {
	applied := lastApplied(s)
	var l raft.Log
	if h.logs.GetLog(applied.Index, &l) == nil && l.Term == applied.Term {
		applied.Sum = sumOf(&l)
	}
	return append([]entryID{applied}, h.commands(applied.Index+1, last, applied.Time, maxCompared-2)...) // leaves room for a fork
}

// serveCompare is the leader's side of a [comparison]. A leader that is behind the asking node's term has normally been
// deposed, and lacks newer entries. So it responds only if a quorum without that node is still in its term.
func (g *forkGuard) serveCompare(ctx context.Context, req comparison) ([]finding, error) {
	if len(req.Entries) > maxCompared {
		return nil, errMalformed
	}

	leads := func() bool {
		s := g.raft.status()
		return s.leads() && s.term == req.LeaderTerm
	}
	if !leads() {
		return nil, peer.ErrNotLeader
	}
	if req.Term > req.LeaderTerm && !g.confirmTerm(ctx, g.peers, g.raft.servers().voters(), req.LeaderTerm, req.Node) {
		return nil, peer.ErrNotLeader
	}

	last, err := g.files.logs.LastIndex() // Raft's own figure follows the store's
	if err != nil {
		return nil, err
	}
	found := g.history().find(req.Entries, max(last, g.raft.status().last))
	if !leads() {
		return nil, peer.ErrNotLeader
	}
	return found, nil
}

// compare asks a leader which of some entries it has.
func (g *forkGuard) compare(ctx context.Context, l leaderID, entries []entryID) (found []finding, err error) {
	term := max(g.raft.status().term, g.replica.State().Term()) // a copied state may be ahead of Raft
	req := comparison{Node: g.cfg.Name, Term: term, LeaderTerm: l.term, Entries: entries}

	ctx, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	g.pending.Store(&pendingComparison{term: l.term, interrupt: interrupt})

	found, err = callCompare.Ask(ctx, sendWithin(g.peers, g.cfg.Timing.PeerTimeout), l.name, req)
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	if len(found) != len(entries) {
		return nil, errMalformed
	}
	return found, nil
}

// pendingComparison is the call to the leader of a term.
type pendingComparison struct {
	term      uint64
	interrupt context.CancelCauseFunc
}

// interruptFor ends a call to an earlier leader. If that cannot be dialled, its successor would wait seconds for the turn.
func (g *forkGuard) interruptFor(l leaderID) {
	if pending := g.pending.Load(); pending != nil && pending.term < l.term {
		pending.interrupt(errOutdated)
	}
}

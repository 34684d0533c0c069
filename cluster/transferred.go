package cluster

import (
	"context"
	"slices"
	"strconv"
	"sync"
)

const (
	// methodTransferred tells a member that a term has ended with a requested transfer.
	methodTransferred = "raft.transferred"
	// maxTransferred is how many such terms a node keeps.
	maxTransferred = 128
)

// transferredTerms has the newest terms that ended with a requested transfer. Only their leaders know
// that: the election after a crash uses the same messages.
type transferredTerms struct {
	mu    sync.Mutex
	terms []uint64
	// gained is the newest term that this node has led, until it is known to follow a transfer.
	gained uint64
}

func (t *transferredTerms) add(term uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.terms = append(t.terms, term)
	t.terms = t.terms[max(0, len(t.terms)-maxTransferred):]
}

func (t *transferredTerms) gain(term uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.gained = term
}

// takeGain reports, once for each term, that this node has become the leader by a transfer.
func (t *transferredTerms) takeGain() bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.gained == 0 || !slices.Contains(t.terms, t.gained-1) {
		return false
	}
	t.gained = 0
	return true
}

// countTransfer follows both a gain of leadership and the news of a transfer, which come in any order. The new leader
// counts, because the old one may stop before its next scrape.
func (l *leadership) countTransfer() {
	if l.transferred.takeGain() {
		l.met.transfers.Inc()
	}
}

// TransferredTerms returns the recent terms that ended with [Cluster.TransferLeadership] or with the leader's
// [Cluster.Leave], as far as this process has been told.
func (l *leadership) TransferredTerms() []uint64 {
	l.transferred.mu.Lock()
	defer l.transferred.mu.Unlock()
	return slices.Clone(l.transferred.terms)
}

// transferOnRequest transfers the leadership, and tells all members that this was no election. It waits for them
// briefly, because the node may be about to stop.
func (p *process) transferOnRequest(ctx context.Context, r raftTransferer, peers caller, to string) error {
	term := r.status().term
	if err := p.transferWithRetries(ctx, r, to); err != nil || to == p.cfg.Name {
		return err
	}
	p.transferred.add(term)

	body := strconv.AppendUint(nil, term, 10)
	for range askAll(ctx, &p.wg, without(r.servers().names(), p.cfg.Name), func(node string) bool {
		_, err := peers.call(ctx, p.cfg.Timing.Heartbeat, node, methodTransferred, body)
		return err == nil // a silent member takes the transfer for an election
	}) {
	}
	return nil
}

func (l *leadership) serveTransferred(_ context.Context, body []byte) ([]byte, error) {
	term, err := strconv.ParseUint(string(body), 10, 64)
	if err != nil {
		return nil, err
	}

	l.transferred.add(term)
	l.countTransfer()
	return nil, nil
}

package turns

import (
	"context"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
)

// This file keeps the receipts of one key's Idempotency-Keys within their share of the store (ADR 129).

const (
	// A key with up to fewReceipts is measured for each request. Up to maxEstimates larger keys have an estimate.
	fewReceipts  = 64
	maxEstimates = 1 << 14
	// A key at its limit is measured again after remeasureAfter, and remeasureAfterEach more for each of its receipts.
	remeasureAfter     = time.Second
	remeasureAfterEach = 10 * time.Microsecond
)

// estimate is an upper bound for the size of a key's receipts, while a lead lasts. It misses those that expire.
type estimate struct {
	durablekeys.Size
	lead     Lead
	measured time.Time
}

// settles reports whether the estimate can decide about a request without a new measurement.
func (e estimate) settles(lead Lead, limit int, now time.Time) bool {
	isRecent := now.Sub(e.measured) < remeasureAfter+time.Duration(e.Count)*remeasureAfterEach
	return e.lead == lead && (e.Bytes < limit || isRecent)
}

// estimates has those of the keys with many receipts. Only a turn that has a key uses its estimate.
type estimates struct {
	mu    sync.Mutex
	byKey map[keyID]estimate
}

func (s *estimates) get(k keyID) estimate {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byKey[k]
}

func (s *estimates) set(k keyID, e estimate) {
	s.mu.Lock()
	defer s.mu.Unlock()

	delete(s.byKey, k)
	if e.Count <= fewReceipts {
		return
	}
	if s.byKey == nil {
		s.byKey = map[keyID]estimate{}
	}

	for other := range s.byKey {
		if len(s.byKey) < maxEstimates {
			break
		}
		delete(s.byKey, other)
	}
	s.byKey[k] = e
}

// add counts a new receipt of a key that has an estimate.
func (s *estimates) add(k keyID, bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if e, exists := s.byKey[k]; exists {
		e.Add(durablekeys.Size{Count: 1, Bytes: bytes})
		s.byKey[k] = e
	}
}

// checkShare refuses a new request with an Idempotency-Key if its key's receipts have reached a limit; 0 stands for none.
func (t *turn) checkShare(ctx context.Context, limit int) error {
	if limit == 0 {
		return nil
	}

	k, now := keyID{t.group, t.Key}, t.cfg.Cluster.Now()
	e := t.cfg.estimates.get(k)
	if !e.settles(t.lead, limit, now) {
		size, err := t.measureReceipts(ctx)
		if err != nil {
			return err
		}
		e = estimate{Size: size, lead: t.lead, measured: now}
		t.cfg.estimates.set(k, e)
	}

	if e.Bytes >= limit {
		return fsm.Errorf(fsm.Exhausted, "", "", "the key has stored too many responses to requests with an Idempotency-Key; try again when some have expired")
	}
	return nil
}

// measureReceipts measures the receipts of the key's Idempotency-Keys in bounded steps. The turn has the key, so none is added meanwhile.
func (t *turn) measureReceipts(ctx context.Context) (total durablekeys.Size, _ error) {
	for from := ""; ; {
		var size durablekeys.Size
		var next string
		err := t.apply(ctx, func(shard entries.Shard, now time.Time) (entries.Result, error) {
			size, next = entries.MeasureClientReceipts(shard, t.Key, from, now)
			return entries.Result{}, nil
		})

		total.Add(size)
		from = next
		if err != nil || from == "" {
			return total, err
		}
	}
}

// noteReceipt adds the receipt that a commit has written to its key's estimate.
func (t *turn) noteReceipt() {
	if receipt, is := t.Cause.(*entries.Receipt); is && receipt.IsClients() {
		t.cfg.estimates.add(keyID{t.group, t.Key}, receipt.SizeOf(t.Key, t.response))
	}
}

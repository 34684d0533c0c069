// Package turnhistory keeps the recent turns of one node in bounded memory, so that an operator can see why a key has its
// values, and save a failed turn. ADR 139 has the rules.
package turnhistory

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// The limits of one node's history. Sizes are in bytes.
const (
	// FailureBudget is for the records of turns that have failed or may have, JSONBudget for their JSON, and SuccessBudget for the others.
	SuccessBudget = 7 << 20
	FailureBudget = 2 << 20
	JSONBudget    = 4 << 20
	// One key has at most KeySuccesses and KeyFailures records.
	KeySuccesses = 50
	KeyFailures  = 20
	// keyRecordBytes bounds a key's records in each budget.
	keyRecordBytes = 64 << 10
	// maxGroupFailures is how many failed turns a query without a key returns.
	maxGroupFailures = 100
)

// sweepEvery is how often the history drops what has expired.
const sweepEvery = time.Minute

// Cluster is what a history needs of the cluster.
type Cluster interface {
	State() *fsm.State
	Now() time.Time
}

// History has the recent turns that one node has run.
type History struct {
	cluster Cluster

	// erasing lets one erasure run at a time, or one would put back what another has removed. It is taken before mu.
	erasing sync.Mutex

	mu                          sync.Mutex
	successes, failures, inputs *pool
	// since is when it was last empty, by the cluster's clock. A turn that has arrived until clearedAt, by the node's, leaves no record.
	since, clearedAt time.Time
	// erasures are the recent ones that have named keys, the oldest first.
	erasures []*erasure
}

// New returns an empty history.
func New(cluster Cluster) *History {
	h := &History{cluster: cluster}
	h.reset()
	return h
}

func (h *History) reset() {
	h.successes = newPool(limits{bytes: SuccessBudget, keyBytes: keyRecordBytes, keyEntries: KeySuccesses})
	h.failures = newPool(limits{bytes: FailureBudget, keyBytes: keyRecordBytes, keyEntries: KeyFailures})
	h.inputs = newPool(limits{bytes: JSONBudget, keyBytes: durablekeys.MaxSavedTurn, keyEntries: KeyFailures})
	h.since = h.cluster.Now()
}

// Add records a turn, unless it is a successful GET, HEAD or question.
func (h *History) Add(o *turns.Outcome) {
	if o.OnlyReads && !o.HasFailed() {
		return
	}

	var scratch [512]byte
	record := &entry{data: bytes.Clone(appendRecord(scratch[:0], o)), identity: identityOf(o), last: o.Time.UnixNano()}

	var input *entry
	if o.JSON != nil && len(o.JSON) <= durablekeys.MaxSavedTurn {
		input = &entry{data: turnjson.Redact(o.JSON), identity: o.ID, last: record.last}
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	if !o.Arrived.After(h.clearedAt) {
		return
	}

	for _, e := range h.erasures {
		if o.Arrived.After(e.at) {
			continue
		}
		if e.has(o.Group, o.Key) {
			return
		}

		// The turn may have read their data from its key's values.
		input = nil
		if data, hasChanged := e.redact(o.Group, record.data, true); hasChanged {
			record.data, record.identity = data, ""
		}
	}

	id := keyID{o.Keyspace, o.Key}
	if o.HasFailed() || o.Result == durablekeys.TurnUnknown {
		h.failures.add(o.Group, id, record)
	} else {
		h.successes.add(o.Group, id, record)
	}
	if input != nil {
		h.inputs.add(o.Group, id, input)
	}
}

// identityOf returns what a record has in common with the earlier one that it replaces; "" if it replaces none.
func identityOf(o *turns.Outcome) string {
	hasCommitted := o.Result == durablekeys.TurnCommitted || o.Result == durablekeys.TurnUnknown
	isFromClient := o.Kind == durablekeys.KindRequest || o.Kind == durablekeys.KindOpen
	switch {
	case hasCommitted:
		return ""
	case isFromClient && o.Err != nil && o.JSON == nil: // or a full queue would evict the failure that has filled it
		return o.Kind + turnjson.Abbreviate(o.Cause.Method) + turnjson.Abbreviate(o.Cause.Path) + shortError(o.Err)
	}
	return o.ID + o.Result + strconv.Itoa(o.Version)
}

// Turns returns the records that a query selects. It decodes them without the lock, for which turns wait.
func (h *History) Turns(q durablekeys.TurnQuery) durablekeys.TurnRecords {
	entries, savable, since := h.find(q)

	out := durablekeys.TurnRecords{Since: timeOf(since)}
	for _, e := range entries {
		r := readRecord(e.data)
		r.Key, r.Count, r.First, r.Time = []byte(e.key.id.name), e.count, timeOf(e.first), timeOf(e.last)
		r.IsSavable = r.Size > 0 && savable[r.ID]
		out.Records = append(out.Records, r)
	}
	sortByTime(out.Records)
	return out
}

// find returns copies of the entries that a query selects, the IDs of their keys' turns that have JSON, and since when no entry is missing.
func (h *History) find(q durablekeys.TurnQuery) (copies []entry, savable map[string]bool, since int64) {
	h.mu.Lock()
	defer h.mu.Unlock()

	var entries []*entry
	if id := (keyID{q.Keyspace, string(q.Key)}); id.name == "" {
		entries, since = h.failures.newest(q.Keyspace, maxGroupFailures)
	} else {
		successes, lostSuccess := h.successes.ofKey(id)
		failures, lostFailure := h.failures.ofKey(id)
		entries, since = slices.Concat(failures, successes), max(lostSuccess, lostFailure)
	}

	savable = map[string]bool{}
	for _, e := range entries {
		copies = append(copies, *e)
		inputs, _ := h.inputs.ofKey(e.key.id)
		for _, input := range inputs {
			savable[input.identity] = true
		}
	}
	return copies, savable, max(since, h.since.UnixNano())
}

// SavedTurn returns the JSON of the last failed try of the query's turn.
func (h *History) SavedTurn(q durablekeys.TurnQuery) durablekeys.SavedTurn {
	h.mu.Lock()
	defer h.mu.Unlock()

	e := h.inputs.keys[keyID{q.Keyspace, string(q.Key)}].find(q.ID)
	if e == nil {
		return durablekeys.SavedTurn{}
	}
	return durablekeys.SavedTurn{Time: timeOf(e.last), JSON: e.data}
}

// Run drops old JSON and erasures, and the turns of data that was deleted or replaced, until ctx ends.
func (h *History) Run(ctx context.Context) {
	for async.Sleep(ctx, sweepEvery) {
		h.sweep()
	}
}

func (h *History) sweep() {
	h.mu.Lock()
	defer h.mu.Unlock()

	exists := map[uint64]bool{}
	for _, k := range h.cluster.State().Keyspaces.All() {
		exists[k.ID] = true
	}
	isGone := func(keyspace uint64) bool { return !exists[keyspace] }

	h.forgetErasures()
	h.successes.sweep(isGone, 0)
	h.failures.sweep(isGone, 0)
	h.inputs.sweep(isGone, h.cluster.Now().Add(sweepEvery-durablekeys.SavableFor).UnixNano())
}

// Merge combines the responses of nodes to one query.
func Merge(byNode map[string]durablekeys.TurnRecords) (all durablekeys.TurnRecords) {
	for node, own := range byNode {
		for _, r := range own.Records {
			r.Node = node
			all.Records = append(all.Records, r)
		}
		if own.Since.After(all.Since) {
			all.Since = own.Since
		}
	}
	sortByTime(all.Records)
	return all
}

func sortByTime(records []durablekeys.TurnRecord) {
	slices.SortStableFunc(records, func(a, b durablekeys.TurnRecord) int { return a.Time.Compare(b.Time) })
}

func timeOf(nanoseconds int64) time.Time { return time.Unix(0, nanoseconds).UTC() }

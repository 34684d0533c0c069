package history

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// fillEvery is how often a node compares without a reason, fillRetry how soon after a first failure.
	fillEvery, fillRetry = 5 * time.Minute, 5 * time.Second
	// fillPatience is how long a request stays open while no node answers. They may all be of an older version.
	fillPatience = 30 * time.Second
	// fillPeers is how many nodes it compares with.
	fillPeers   = 4
	callTimeout = 5 * time.Second
	// pageBytes and batchRows bound an answer and a write.
	pageBytes, batchRows = 1 << 20, 4096
	// partCount is into how many parts the groups of a period are divided for a comparison.
	partCount = 64
)

var errBadAnswer = errors.New("malformed response")

// request asks for the summaries of all periods, unless it has a field.
type request struct {
	// Period asks for its rows after a key, of the parts whose digests are not Parts.
	Period *period           `json:"period,omitempty"`
	Parts  [partCount]uint64 `json:"parts,omitzero"`
	After  []byte            `json:"after,omitempty"`
	// FillFrom asks the node to fill its gaps from another one.
	FillFrom string `json:"fillFrom,omitempty"`
}

type answer struct {
	Summaries []summary `json:"summaries,omitempty"`
	Rows      []row     `json:"rows,omitempty"`
	More      bool      `json:"more,omitempty"`
}

// Serve answers the store of another node.
func (s *Store) Serve(ctx context.Context, raw []byte) ([]byte, error) {
	var q request
	var a answer
	err := json.Unmarshal(raw, &q)
	switch {
	case err != nil:
	case q.FillFrom != "":
		err = s.filler.fillFrom(ctx, q.FillFrom)
	case q.Period != nil:
		err = s.view(func(t txn) error {
			a = pageOf(t, &q)
			return nil
		})
	default:
		a.Summaries, err = s.summaries()
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(a)
}

// summaries returns those of all tiers. Minutes come first, because a new leader waits for them.
func (s *Store) summaries() (list []summary, err error) {
	s.flush()
	err = s.view(func(t txn) error {
		for _, of := range []tier{minuteTier, fineTier, hourTier, changesTier, holdsTier} {
			list = append(list, t.summaries(of)...)
		}
		return nil
	})
	return list, err
}

func partOf(r row) uint64 {
	group, _, _ := bytes.Cut(r.Key, []byte("/"))
	return xxh3.Hash(group) % partCount
}

func partsOf(t txn, p period) (digests [partCount]uint64) {
	for r := range t.rows(p.name(), "") {
		digests[partOf(r)] ^= r.checksum()
	}
	return digests
}

func pageOf(t txn, q *request) (a answer) {
	own, size := partsOf(t, *q.Period), uint64(0)
	for r := range t.rows(q.Period.name(), "") {
		if part := partOf(r); own[part] == q.Parts[part] || bytes.Compare(r.Key, q.After) <= 0 {
			continue
		}
		if a.More = size >= pageBytes; a.More {
			break
		}
		a.Rows, size = append(a.Rows, row{bytes.Clone(r.Key), bytes.Clone(r.Value)}), size+r.size()
	}
	return a
}

// filler fetches the rows in which other nodes differ (anti-entropy).
type filler struct {
	store *Store
	// requested numbers the requests for a pass. served is the last that a pass
	// has followed, gap the last that was made because rows are known to be missing.
	requested, served, gap atomic.Uint64
	wake, passed           async.Signal
}

// request asks for a pass, and returns the number to wait for.
func (f *filler) request() uint64 {
	defer f.wake.Fire()
	return f.requested.Add(1)
}

// noteGap asks for a pass that readers wait for.
func (f *filler) noteGap() { f.gap.Store(f.request()) }

// await reports whether a request was served before ctx ended.
func (f *filler) await(ctx context.Context, request uint64) bool {
	for {
		passed := f.passed.Wait()
		if f.served.Load() >= request {
			return true
		}
		select {
		case <-passed:
		case <-ctx.Done():
			return false
		}
	}
}

func (f *filler) run(ctx context.Context) {
	var giveUp time.Time // zero unless a request is open and no node has answered
	backoff := async.Backoff{First: fillRetry, Max: fillEvery}
	for retry := fillRetry; ctx.Err() == nil; async.Sleep(ctx, pause) {
		if !f.store.cfg.Cluster.Confirmed() { // it may not know the other nodes yet
			continue
		}
		woken, wait := f.wake.Wait(), fillEvery
		request := f.requested.Load()
		awaited := request > f.served.Load()
		nodes := f.choose(awaited)
		failed := f.pass(ctx, nodes)
		if failed == 0 {
			retry = fillRetry
		} else {
			wait, retry = retry, backoff.Next(retry)
		}
		giveUp = cmp.Or(giveUp, time.Now().Add(fillPatience))
		if awaited && failed > 0 && failed == len(nodes) && time.Now().Before(giveUp) {
			wait, retry = time.Second, fillRetry
		} else {
			giveUp = time.Time{}
			f.served.Store(request)
			f.passed.Fire()
		}
		select {
		case <-woken:
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
}

// peers returns the other nodes, in random order.
func (f *filler) peers() (up, down []string) {
	for name, n := range f.store.cfg.Cluster.State().Nodes.All() {
		switch {
		case name == f.store.cfg.Node:
		case n.State == fsm.NodeStateDown:
			down = append(down, name)
		default:
			up = append(up, name)
		}
	}
	rand.Shuffle(len(up), func(i, j int) { up[i], up[j] = up[j], up[i] })
	return up, down
}

// choose returns the nodes for a pass. A pass that is awaited includes the
// oldest member: in a cluster that has just grown, most others are empty.
func (f *filler) choose(awaited bool) []string {
	up, _ := f.peers()
	nodes := up[:min(len(up), fillPeers)]
	var oldest *fsm.Node
	for _, name := range up {
		if n, ok := f.store.cfg.Cluster.State().Nodes.Get(name); ok && (oldest == nil || n.JoinedAt.Before(oldest.JoinedAt)) {
			oldest = n
		}
	}
	if awaited && oldest != nil && !slices.Contains(nodes, oldest.Name) {
		nodes[len(nodes)-1] = oldest.Name
	}
	return nodes
}

// pass fills from nodes, and returns how many have failed.
func (f *filler) pass(ctx context.Context, nodes []string) (failed int) {
	for _, node := range nodes {
		if err := f.fillFrom(ctx, node); err != nil {
			failed++
			f.store.metrics.failures.WithLabelValues("peer").Inc()
			f.store.cfg.Log.Debug("cannot compare scaling history with peer", "with", node, "error", err)
		}
	}
	return failed
}

// announce has all other nodes fill from this one, and returns those that have not.
func (f *filler) announce(ctx context.Context) []string {
	up, missing := f.peers()
	var mu sync.Mutex
	var calls sync.WaitGroup
	for _, node := range up {
		calls.Go(func() {
			if _, err := f.ask(ctx, node, &request{FillFrom: f.store.cfg.Node}, 4*callTimeout); err != nil {
				mu.Lock()
				defer mu.Unlock()
				missing = append(missing, node)
			}
		})
	}
	calls.Wait()
	slices.Sort(missing)
	return missing
}

func (f *filler) ask(ctx context.Context, node string, q *request, timeout time.Duration) (a answer, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	raw, err := json.Marshal(q)
	if err == nil {
		raw, err = f.store.cfg.Peers.AskHistory(ctx, node, raw)
	}
	if err == nil {
		err = json.Unmarshal(raw, &a)
	}
	return a, err
}

// fillFrom merges what another node has into this node's history.
func (f *filler) fillFrom(ctx context.Context, node string) error {
	if err := f.store.checkSpace(); err != nil {
		return err
	}
	theirs, err := f.ask(ctx, node, &request{}, callTimeout)
	if err != nil {
		return err
	}
	own, err := f.store.summaries()
	if err != nil {
		return err
	}
	digests, b := map[period]uint64{}, newBatch()
	for _, s := range own {
		digests[s.period] = s.Digest
	}
	for _, s := range theirs.Summaries {
		if s.Digest != digests[s.period] && s.isKept(f.store.cfg.Cluster.Now()) {
			if err = f.fetch(ctx, node, s.period, &b); err != nil {
				break
			}
		}
	}
	return errors.Join(err, f.store.write(b))
}

// fetch adds the rows of a period in which a node differs to a batch, and writes the batch when it is full.
func (f *filler) fetch(ctx context.Context, node string, p period, b *batch) error {
	q := request{Period: &p}
	err := f.store.view(func(t txn) error {
		q.Parts = partsOf(t, p)
		return nil
	})
	for page := (answer{More: true}); err == nil && page.More; {
		if page, err = f.ask(ctx, node, &q, callTimeout); err != nil || len(page.Rows) == 0 {
			break
		}
		f.store.metrics.fetched.Add(float64(len(page.Rows)))
		for _, r := range page.Rows {
			if bytes.Compare(r.Key, q.After) <= 0 || !b.add(p, r) {
				return errBadAnswer
			}
			q.After = r.Key
		}
		if b.len() >= batchRows {
			err, *b = f.store.write(*b), newBatch()
		}
	}
	return err
}

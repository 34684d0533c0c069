package durablecmd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

const (
	// maxUploads is how often a large key is sent, if the cluster loses its earlier parts.
	maxUploads = 3
	// maxMerges is how often the index entries of a key are read, if others keep writing it.
	maxMerges = 20
	// singleWriters is how many keys that fit into no batch are written at a time.
	singleWriters = 16
)

// Importer replaces durable keys whole. It sends small ones in batches, and large ones in parts.
type Importer struct {
	Client *client.Client
	Group  string
	// IncludesErased writes the keys that the cluster has erased. Otherwise they are left out, and listed in Erased.
	IncludesErased bool
	Erased         []string
	// Replaced counts the keys that were written, and Skipped those whose condition was false.
	Replaced, Skipped int

	// keptIndexes are those in which a key keeps its live entries, unless its line names them.
	keptIndexes []string

	pending []replacement
	bytes   int
	// mu guards the counts during a flush.
	mu sync.Mutex
}

// replacement is a key with the condition of its change.
type replacement struct {
	durablekeys.Whole
	ifRevision *uint64
}

// Add gives a key the values, the index entries and the alarm of w, now or at the next Flush. Unless ifRevision is nil, the live key must have
// that revision, or not exist for 0. Each key may be added only once.
func (m *Importer) Add(ctx context.Context, w *durablekeys.Whole, ifRevision *uint64) error {
	size := len(w.Key) + sizeOf(w.Values) + valueOverhead*len(w.Values)
	for _, e := range w.Index {
		size += len(e.Index) + len(e.At) + len(e.Body) + indexEntryOverhead
	}

	if len(m.pending) == durablekeys.MaxRepairs || m.bytes+size > durablekeys.MaxPart {
		if err := m.Flush(ctx); err != nil {
			return err
		}
	}

	m.pending = append(m.pending, replacement{*w, ifRevision})
	m.bytes += size
	if size > durablekeys.MaxPart {
		return m.Flush(ctx)
	}
	return nil
}

// These are what a value and an index entry take in a request beside their names and JSON.
const (
	valueOverhead      = len(`{"name":"","json":""},`)
	indexEntryOverhead = len(`{"index":"","key":"","at":"","json":""},`)
)

// Flush writes the pending keys. It asks for erasures before and afterwards, because a write may overtake one.
func (m *Importer) Flush(ctx context.Context) error {
	admitted, erased, err := m.splitErased(ctx, m.pending)
	m.pending, m.bytes = nil, 0
	if err != nil {
		return err
	}
	m.Erased = append(m.Erased, erased...)

	writeErr := m.write(ctx, admitted)
	_, erased, err = m.splitErased(ctx, admitted)
	return errors.Join(writeErr, errErasedMeanwhile(erased, err))
}

// write replaces keys, and returns the first error.
func (m *Importer) write(ctx context.Context, list []replacement) (err error) {
	singles, singlesCtx := errgroup.WithContext(ctx)
	singles.SetLimit(singleWriters)
	var keys []string
	var batch []client.DurableChange
	for _, r := range list {
		switch parts := partsOf(r); {
		case slices.ContainsFunc(m.keptIndexes, r.keeps):
			singles.Go(func() error { return m.merge(singlesCtx, r) })
		case len(parts) > 1:
			singles.Go(func() error { return m.count(r.Key, m.upload(singlesCtx, parts)) })
		default:
			keys = append(keys, r.Key)
			batch = append(batch, parts[0])
		}
	}
	if err := singles.Wait(); err != nil || len(batch) == 0 {
		return err
	}

	for n, result := range m.Client.ChangeDurableKeys(ctx, m.Group, batch...) {
		err = cmp.Or(err, m.count(keys[n], result.Problem))
	}
	return err
}

// splitErased separates the replacements that may be written from the keys that they would bring back after an erasure.
func (m *Importer) splitErased(ctx context.Context, list []replacement) (admitted []replacement, erased []string, _ error) {
	if m.IncludesErased {
		return list, nil, nil
	}

	var keys []string
	for _, r := range list {
		keys = append(keys, r.Key)
	}
	found, err := findErased(ctx, m.Client, m.Group, keys, time.Time{}, 0)
	if err != nil {
		return nil, nil, err
	}

	for _, r := range list {
		if found.wouldReturn(&r.Whole) {
			erased = append(erased, r.Key)
		} else {
			admitted = append(admitted, r)
		}
	}
	return admitted, erased, nil
}

// keeps reports whether a line leaves its key's entries in an index alone. Entries end with their key's last value.
func (r replacement) keeps(index string) bool {
	return len(r.Values) > 0 && !slices.Contains(r.Indexes, index)
}

// merge replaces a key together with the live entries that it keeps. It reads them again if the key is written meanwhile.
func (m *Importer) merge(ctx context.Context, r replacement) error {
	own := r.Index
	for range maxMerges {
		live, err := m.Client.GetDurableKey(ctx, m.Group, r.Key, "", client.WithLimit(1), client.WithFilter("empty", "true"))
		if err != nil {
			return fmt.Errorf("key %s: %w", output.Abbreviate(r.Key), err)
		}

		r.Index, r.ifRevision = slices.Clone(own), &live.Revision
		for _, e := range live.Index {
			if r.keeps(e.Index) {
				r.Index = append(r.Index, durablekeys.IndexEntry{Index: e.Index, At: []byte(e.At), Body: []byte(e.JSON)})
			}
		}

		if problem := m.upload(ctx, partsOf(r)); problem == nil || problem.Code != fsm.StaleRevision {
			return m.count(r.Key, problem)
		}
	}
	return fsm.Errorf(fsm.Conflict, "", "", "key %.100q changes too often to keep its index entries", r.Key).
		WithHint("import it when it is less busy, or name each of the group's indexes in its line")
}

// count notes the outcome for a key, and returns an error if it has failed.
func (m *Importer) count(key string, problem *client.Problem) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	switch {
	case problem == nil:
		m.Replaced++
	case problem.Code == fsm.StaleRevision:
		m.Skipped++
	default:
		return fmt.Errorf("key %s: %w", output.Abbreviate(key), problem)
	}
	return nil
}

// upload sends the parts of a key in order. It begins again if the earlier ones are gone.
func (m *Importer) upload(ctx context.Context, parts []client.DurableChange) (problem *client.Problem) {
	for range maxUploads {
		for _, part := range parts {
			if problem = m.Client.ChangeDurableKeys(ctx, m.Group, part)[0].Problem; problem != nil {
				break
			}
		}
		if problem == nil || problem.Code != fsm.Conflict {
			break
		}
	}
	return problem
}

// partsOf returns the changes that replace a key.
func partsOf(w replacement) (parts []client.DurableChange) {
	change := changeOf(w.Key, durablekeys.Stage)
	change.ID, change.IfRevision = rand.Text(), w.ifRevision

	start, bytes := 0, 0
	for n, v := range w.Values {
		size := len(v.Name) + len(v.JSON)
		if n-start == durablekeys.MaxPartValues || bytes+size > durablekeys.MaxPart {
			change.Values = ViewValues(w.Values[start:n])
			parts = append(parts, change)
			change.Part++
			start, bytes = n, 0
		}
		bytes += size
	}

	change.Action, change.Values, change.Alarm = string(durablekeys.Replace), ViewValues(w.Values[start:]), w.Alarm
	for _, e := range w.Index {
		change.Index = append(change.Index, client.IndexEntry{Index: e.Index, At: string(e.At), JSON: string(e.Body)})
	}
	return append(parts, change)
}

func sizeOf(values []durablekeys.Value) (bytes int) {
	for _, v := range values {
		bytes += len(v.Name) + len(v.JSON)
	}
	return bytes
}

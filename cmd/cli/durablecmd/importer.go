package durablecmd

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// maxUploads is how often a large key is sent, if the cluster loses its earlier parts.
const maxUploads = 3

// Importer replaces durable keys whole. It sends small ones in batches, and large ones in parts.
type Importer struct {
	Client *client.Client
	Group  string
	// Replaced counts the keys that were written, and Skipped those whose condition was false.
	Replaced, Skipped int

	keys    []string
	pending []client.DurableChange
	bytes   int
}

// Add gives a key the values, the index entries and the alarm of w, now or at the next Flush. Unless ifRevision is nil, the live key must have
// that revision, or not exist for 0. Each key may be added only once.
func (m *Importer) Add(ctx context.Context, w *durablekeys.Whole, ifRevision *uint64) error {
	parts := partsOf(w, ifRevision)
	size := len(w.Key) + sizeOf(w.Values)
	for _, e := range w.Index {
		size += len(e.Index) + len(e.At) + len(e.Body) + indexEntryOverhead
	}

	isFull := len(m.pending) == durablekeys.MaxRepairs || m.bytes+size > durablekeys.MaxPart
	if isFull || len(parts) > 1 {
		if err := m.Flush(ctx); err != nil {
			return err
		}
	}

	if len(parts) > 1 {
		return m.count(w.Key, m.upload(ctx, parts))
	}
	m.keys = append(m.keys, w.Key)
	m.pending = append(m.pending, parts[0])
	m.bytes += size + valueOverhead*len(w.Values)
	return nil
}

// These are what a value and an index entry take in a request beside their names and JSON.
const (
	valueOverhead      = len(`{"name":"","json":""},`)
	indexEntryOverhead = len(`{"index":"","key":"","at":"","json":""},`)
)

// Flush writes the pending keys, and returns the first error.
func (m *Importer) Flush(ctx context.Context) (err error) {
	if len(m.pending) == 0 {
		return nil
	}

	for n, result := range m.Client.ChangeDurableKeys(ctx, m.Group, m.pending...) {
		err = cmp.Or(err, m.count(m.keys[n], result.Problem))
	}
	m.keys, m.pending, m.bytes = nil, nil, 0
	return err
}

// count notes the outcome for a key, and returns an error if it has failed.
func (m *Importer) count(key string, problem *client.Problem) error {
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
func partsOf(w *durablekeys.Whole, ifRevision *uint64) (parts []client.DurableChange) {
	change := changeOf(w.Key, durablekeys.Stage)
	change.ID, change.IfRevision = rand.Text(), ifRevision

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

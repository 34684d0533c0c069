package keyspacecmd

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/input/kvfile"
	"github.com/pacelinehq/paceline/internal/text/format"
)

const (
	// importBatchBytes of keys and values fit into a request when they are encoded.
	importBatchBytes = 512 << 10
	// importPendingBytes is how much is read ahead, so that large values are written in parallel.
	importPendingBytes = 8 << 20
	// importLargeValue is the size from which a value gains nothing from a batch.
	importLargeValue = 32 << 10
	importWriters    = 32
	// importPause is the time before a failed write is repeated, and importPatience how long that goes on.
	importPause    = 200 * time.Millisecond
	importPatience = time.Minute
)

// importer writes entries in rounds of limited size.
type importer struct {
	client    *client.Client
	keyspace  string
	input     string // what errors call it
	overwrite bool

	pending      []kvfile.Entry
	pendingBytes int

	shortened int // keys that expire later than a duration can say

	written, existed, expired atomic.Int64
	// doubtful counts the keys in existed that an earlier attempt, whose outcome is unknown, may have written.
	doubtful atomic.Int64
}

func (m *importer) progress() string {
	return fmt.Sprintf("wrote %s to %s (%d already existed, %d expired)", format.Count(int(m.written.Load()), "key"), m.keyspace, m.existed.Load(), m.expired.Load())
}

// printNotes prints notes on uncertain writes and shortened expiry times.
func (m *importer) printNotes(w io.Writer) {
	if n := m.doubtful.Load(); n > 0 {
		_, _ = output.Printf(w, "note: this import may itself have written %d of the keys that already existed; their first write was not confirmed\n", n)
	}
	if m.shortened > 0 {
		_, _ = output.Printf(w, "note: the expiry of %s was shortened to the limit of 292 years\n", format.Count(m.shortened, "key"))
	}
}

// ttlOf returns an entry's remaining time to live, or 0 if it never expires. For an expired entry it adds to m.expired, and isLive
// is false.
func (m *importer) ttlOf(e kvfile.Entry) (ttl time.Duration, isLive bool) {
	if e.ExpiresAt.IsZero() {
		return 0, true
	}

	ttl = time.Until(e.ExpiresAt)
	if ttl <= 0 {
		m.expired.Add(1)
	}
	return ttl, ttl > 0
}

// add adds an entry to the current round, and writes the round once it is full.
func (m *importer) add(ctx context.Context, e kvfile.Entry) error {
	ttl, isLive := m.ttlOf(e)
	if !isLive {
		return nil
	}

	if ttl == math.MaxInt64 {
		m.shortened++
	}

	m.pending = append(m.pending, e)
	m.pendingBytes += len(e.Key) + len(e.Value)
	if len(m.pending) < client.MaxBatchKeys && m.pendingBytes < importPendingBytes {
		return nil
	}
	return m.flush(ctx)
}

// flush writes the pending entries. Small ones go in batches. Large ones, and those that failed in a batch, are written one by one.
func (m *importer) flush(ctx context.Context) error {
	var batch []kvfile.Entry
	var single []singleWrite
	size := 0
	for _, e := range m.pending {
		if len(e.Value) >= importLargeValue {
			single = append(single, singleWrite{Entry: e})
			continue
		}

		batch = append(batch, e)
		size += len(e.Key) + len(e.Value)
		if size >= importBatchBytes {
			single = append(single, m.writeBatch(ctx, batch)...)
			batch, size = nil, 0
		}
	}
	single = append(single, m.writeBatch(ctx, batch)...)

	m.pending, m.pendingBytes = nil, 0
	return m.writeEach(ctx, single)
}

// singleWrite is an entry that is written on its own.
type singleWrite struct {
	kvfile.Entry
	mayBeWritten bool // by an earlier attempt
}

// uncertainWrites returns the writes of a batch whose outcome is unknown.
func uncertainWrites(entries []kvfile.Entry) []singleWrite {
	writes := make([]singleWrite, len(entries))
	for k, e := range entries {
		writes[k] = singleWrite{Entry: e, mayBeWritten: true}
	}
	return writes
}

// writeBatch writes entries in one request, and returns the entries that must be written again one by one.
func (m *importer) writeBatch(ctx context.Context, entries []kvfile.Entry) (failed []singleWrite) {
	var sent []kvfile.Entry
	batch := client.KeyBatch{Overwrite: m.overwrite}
	encode := base64.StdEncoding.EncodeToString
	for _, e := range entries {
		if ttl, isLive := m.ttlOf(e); isLive {
			sent = append(sent, e)
			batch.Items = append(batch.Items, client.BatchKey{KeyBase64: encode([]byte(e.Key)), Base64: new(encode(e.Value)), TTL: fsm.Duration(ttl)})
		}
	}
	if len(sent) == 0 {
		return nil
	}

	result, err := m.client.PutKeys(ctx, m.keyspace, batch)
	if err != nil {
		return uncertainWrites(sent)
	}

	m.written.Add(int64(result.Written))
	m.existed.Add(int64(result.Skipped))
	for _, place := range result.Failed {
		failed = append(failed, singleWrite{Entry: sent[place], mayBeWritten: true})
	}
	return failed
}

// writeEach writes entries one by one, with up to [importWriters] at a time. It stops at the first error.
func (m *importer) writeEach(ctx context.Context, entries []singleWrite) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	var wg sync.WaitGroup
	for first := range min(importWriters, len(entries)) {
		wg.Go(func() {
			for k := first; k < len(entries) && ctx.Err() == nil; k += importWriters {
				if err := m.write(ctx, entries[k]); err != nil {
					cancel(m.errAt(entries[k].Entry, err))
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

// errAt adds the line and the key to the error of a write. The exit code stays that of the error.
func (m *importer) errAt(e kvfile.Entry, err error) error {
	place := fmt.Sprintf("%s:%d: cannot write key %.60q", m.input, e.Line, e.Key)
	problem, isProblem := errors.AsType[*client.Problem](err)
	if !isProblem {
		return fmt.Errorf("%s: %w", place, err)
	}

	located := *problem
	located.Detail = place + ": " + problem.Detail
	return &located
}

// write writes one entry, and retries while the cluster is unavailable or the outcome is unknown. Without --overwrite, an existing
// key stays as it is.
func (m *importer) write(ctx context.Context, e singleWrite) error {
	var opts []client.Option
	if !m.overwrite {
		opts = append(opts, client.IfAbsent())
	}

	key := e.Key
	if !utf8.ValidString(key) {
		key = base64.RawURLEncoding.EncodeToString([]byte(key))
		opts = append(opts, client.WithFilter("keyEncoding", "base64url"))
	}

	for began := time.Now(); ; {
		ttl, isLive := m.ttlOf(e.Entry)
		if !isLive {
			return nil
		}

		_, err := m.client.PutKey(ctx, m.keyspace, key, e.Value, ttl, opts...)
		switch client.CodeOf(err) {
		case "":
			m.written.Add(1)
			return nil
		case fsm.StaleRevision:
			m.existed.Add(1)
			if e.mayBeWritten {
				m.doubtful.Add(1)
			}
			return nil
		case fsm.UnknownOutcome, client.CodeUnreachable, client.CodeTimeout:
			e.mayBeWritten = true
			fallthrough
		case fsm.NoLeader, fsm.Unavailable:
			if time.Since(began) < importPatience && async.Sleep(ctx, importPause) {
				continue
			}
		}
		return err
	}
}

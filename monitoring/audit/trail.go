package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// The limits of a trail.
const (
	segmentBytes = 16 << 20
	keepBytes    = 1 << 30
	keepFor      = 90 * 24 * time.Hour
	// maxHeld bounds the records that wait for a disk which takes none. Beyond it they
	// are dropped, and fetched from other nodes later.
	maxHeld    = 100_000
	flushEvery = time.Second
	// flushAt records are written without waiting for the next second. A second's worth of a
	// heavy load would take a processor from the clients for tens of milliseconds.
	flushAt   = 512
	usualLine = 320 // bytes; most lines are shorter
	// maxSpare is the size of the largest buffer of lines that is kept for the next write.
	maxSpare = 4 * flushAt * usualLine
)

// Config configures a trail.
type Config struct {
	// Dir is the directory of its files.
	Dir string
	// Node is this node's name, and Peers are the others.
	Node  string
	Peers Peers
	// Now is the cluster's time.
	Now func() time.Time
	Log *slog.Logger
}

// Peers are the cluster's nodes as a trail needs them.
type Peers interface {
	// AskTrails sends a request to the trails of all nodes, this one included, and
	// returns the answers by node. Missing are those that did not answer.
	AskTrails(ctx context.Context, req []byte) (answers map[string][]byte, missing []string)
	// AskTrail sends a request to the trail of one node.
	AskTrail(ctx context.Context, node string, req []byte) ([]byte, error)
}

// Trail is the audit trail of one node. Its methods may be called at any time.
type Trail struct {
	cfg             Config
	turnedAway, own *ownLog // what happened at this node only

	mu   sync.Mutex    // never held during I/O
	runs []run         // what is not in the files yet; never empty
	held int           // records in runs
	due  chan struct{} // has a token once flushAt records are held

	io         sync.Mutex // held by who uses the files
	files      *files
	complained time.Time
}

// run is a stretch of the log that this node has applied without a break: the entries
// after one index up to another.
type run struct {
	after, to uint64
	entries   [][]fsm.AuditRecord // the records of those that have any
}

// Open opens the trail in a directory, or begins one.
func Open(cfg Config) (*Trail, error) {
	f, err := openFiles(cfg.Dir)
	if err != nil {
		return nil, err
	}
	t := &Trail{cfg: cfg, files: f, runs: make([]run, 1), due: make(chan struct{}, 1)}
	t.turnedAway, t.own = newOwnLogs(cfg.Dir)
	return t, nil
}

// Applied takes the records of the entries that this node has applied, up to an index.
// It keeps the slice.
func (t *Trail) Applied(to uint64, records []fsm.AuditRecord) {
	t.mu.Lock()
	defer t.mu.Unlock()
	last := &t.runs[len(t.runs)-1]
	last.to = max(last.to, to)
	if len(records) > 0 {
		last.entries = append(last.entries, records)
	}
	if t.held += len(records); t.held > maxHeld {
		t.runs, t.held = []run{{after: to, to: to}}, 0
	}
	if t.held >= flushAt && t.held-len(records) < flushAt {
		select {
		case t.due <- struct{}{}:
		default:
		}
	}
}

// Jumped says that the node's state was replaced by one of another index, at its start or
// by a snapshot.
func (t *Trail) Jumped(to uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if last := t.runs[len(t.runs)-1]; last.to == last.after {
		t.runs = t.runs[:len(t.runs)-1]
	}
	t.runs = append(t.runs, run{after: to, to: to})
}

// Sync returns when everything that was applied is on disk, or cannot be written. It is
// called before the log is shortened, from which the last lines come after a crash.
func (t *Trail) Sync() {
	t.io.Lock()
	defer t.io.Unlock()
	t.complain(errors.Join(t.flush(), t.files.sync()))
}

// flush writes what waits. The caller holds t.io.
func (t *Trail) flush() error {
	t.mu.Lock()
	runs, held := t.runs, t.held
	end := runs[len(runs)-1].to
	t.runs, t.held = []run{{after: end, to: end}}, 0
	t.mu.Unlock()
	for i, r := range runs {
		if err := t.files.write(r); err != nil {
			t.mu.Lock()
			t.runs, t.held = slices.Concat(runs[i:], t.runs), t.held+held
			t.mu.Unlock()
			return err
		}
		held -= count(r.entries)
	}
	now := t.cfg.Now()
	return errors.Join(t.turnedAway.flush(now, t.cfg.Node), t.own.flush(now, t.cfg.Node))
}

// Run writes the trail until ctx ends, fetches what this node has missed, and deletes old
// files.
func (t *Trail) Run(ctx context.Context) {
	for tick := 0; t.writeWhenDue(ctx, flushEvery); tick++ {
		t.write(tick%60 == 0)
		if tick%10 == 2 {
			t.fill(ctx)
		}
	}
	t.Sync()
}

// writeWhenDue writes the records whenever enough of them wait, for a time. It reports false once ctx has ended.
func (t *Trail) writeWhenDue(ctx context.Context, d time.Duration) bool {
	for over := time.After(d); ; {
		select {
		case <-t.due:
			t.write(false)
		case <-over:
			return true
		case <-ctx.Done():
			return false
		}
	}
}

// write writes what waits, and deletes what is too old if it is time for that.
func (t *Trail) write(expire bool) {
	t.io.Lock()
	defer t.io.Unlock()
	err := t.flush()
	if err == nil && expire {
		err = t.files.expire(t.cfg.Now())
	}
	t.complain(err)
}

// complain logs an error, unless it did so a moment ago.
func (t *Trail) complain(err error) {
	if err != nil && time.Since(t.complained) > time.Minute {
		t.complained = time.Now()
		t.cfg.Log.Warn("cannot write the audit trail; missing records will be fetched from other nodes", "error", err)
	}
}

// encode returns the lines of records, in spare if it has the capacity.
func encode(spare []byte, entries ...[]fsm.AuditRecord) ([]byte, error) {
	lines := bytes.NewBuffer(spare[:0])
	lines.Grow(count(entries) * usualLine)
	enc := json.NewEncoder(lines)
	for _, records := range entries {
		for i := range records {
			if err := enc.Encode(&records[i]); err != nil {
				return nil, err
			}
		}
	}
	return lines.Bytes(), nil
}

// count returns the number of records.
func count(entries [][]fsm.AuditRecord) (n int) {
	for _, records := range entries {
		n += len(records)
	}
	return n
}

package audit

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// maxPerSecond bounds the refusals that a node writes down in a second; the others are
// counted.
const maxPerSecond = 10

// ownLog has what only this node knows: the requests that it turned away, or other things such
// as sign-ins. A flood of the first does not push the others out.
type ownLog struct {
	path string

	mu      sync.Mutex // never held during I/O
	waiting []fsm.AuditRecord
	second  time.Time // of the last refusal
	noted   int       // refusals in that second
}

func newOwnLogs(dir string) (turnedAway, other *ownLog) {
	return &ownLog{path: filepath.Join(dir, "refused.jsonl")}, &ownLog{path: filepath.Join(dir, "own.jsonl")}
}

// Note takes what only this node knows.
func (t *Trail) Note(r fsm.AuditRecord) {
	r.Time, r.Via = t.cfg.Now(), t.cfg.Node
	if r.Refused == fsm.Unauthorized || r.Refused == fsm.Forbidden {
		t.turnedAway.note(r)
	} else {
		t.own.note(r)
	}
}

func (o *ownLog) note(r fsm.AuditRecord) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if r.Refused != "" {
		o.endSecond(r.Time, r.Via)
		if o.noted++; o.noted > maxPerSecond {
			return
		}
	}
	if len(o.waiting) < maxHeld {
		o.waiting = append(o.waiting, r)
	}
}

// endSecond notes how many refusals of the last second were left out, once it is over.
func (o *ownLog) endSecond(now time.Time, node string) {
	now = now.Truncate(time.Second)
	if now.Equal(o.second) {
		return
	}
	if more := o.noted - maxPerSecond; more > 0 {
		o.waiting = append(o.waiting, fsm.AuditRecord{Time: o.second, Via: node, More: more})
	}
	o.second, o.noted = now, 0
}

// flush writes what waits. The caller holds the trail's lock for I/O.
func (o *ownLog) flush(now time.Time, node string) error {
	o.mu.Lock()
	o.endSecond(now, node)
	waiting := o.waiting
	o.waiting = nil
	o.mu.Unlock()
	if len(waiting) == 0 {
		return nil
	}
	err := o.write(waiting)
	if err != nil {
		o.mu.Lock()
		o.waiting = append(waiting, o.waiting...)
		o.mu.Unlock()
	}
	return err
}

func (o *ownLog) write(records []fsm.AuditRecord) error {
	lines, err := encode(nil, records)
	if err != nil {
		return err
	}
	if info, err := os.Stat(o.path); err == nil && info.Size() >= segmentBytes {
		if err := os.Rename(o.path, o.older()); err != nil {
			return err
		}
	}
	file, err := os.OpenFile(o.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(lines)
	return errors.Join(err, file.Close())
}

// older is the file that was full before this one.
func (o *ownLog) older() string { return o.path + ".1" }

// list returns the records that a query asks for, oldest first.
func (o *ownLog) list(q client.AuditQuery) (found []fsm.AuditRecord, err error) {
	for _, path := range []string{o.older(), o.path} {
		data, err := os.ReadFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for text := range bytes.Lines(data) {
			if r, ok := match(q, text); ok {
				found = append(found, r)
			}
		}
	}
	return newest(found, q.Limit), nil
}

// ownRecords returns what a query asks for of what only this node knows.
func (t *Trail) ownRecords(q client.AuditQuery) ([]fsm.AuditRecord, error) {
	turnedAway, err := t.turnedAway.list(q)
	if err != nil {
		return nil, err
	}
	other, err := t.own.list(q)
	return append(turnedAway, other...), err
}

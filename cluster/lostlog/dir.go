// Package lostlog keeps the part of a node's Raft history that the cluster lacks after a voter's disk was reverted.
//
// Each loss is a directory, which only an operator deletes. Its report is written last, and says whether an admin has
// acknowledged the loss. Nothing is replicated, because the log is what has failed, and nothing is ever replayed. The
// files hold the hashes of tokens, sealed secrets and plain variables, so only the node's user can read them. See ADR 116.
package lostlog

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/durable"
)

// The files of a loss.
const (
	fileReport  = "report.json"
	fileEntries = "entries.jsonl"
	fileAudit   = "audit.jsonl"
	fileState   = "state.snapshot"
)

// Dir holds a node's losses. The zero value has none.
type Dir struct {
	path string
	// writing is held while files change. Readers use reports, so that they do not wait for the disk.
	writing sync.Mutex
	reports atomic.Pointer[[]Report]
}

// Open reads the reports in a directory, which need not exist. A report that cannot be read counts as a loss of unknown changes.
func Open(path string) (*Dir, error) {
	entries, err := os.ReadDir(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	d := &Dir{path: path}
	for _, entry := range entries {
		text, err := os.ReadFile(filepath.Join(path, entry.Name(), fileReport))
		if !entry.IsDir() || errors.Is(err, fs.ErrNotExist) { // the save did not end, so nothing was given up
			continue
		}

		var r Report
		if err != nil || json.Unmarshal(text, &r) != nil {
			r = Report{IsPartial: true}
		}
		r.ID = entry.Name()
		d.publish(r)
	}
	return d, nil
}

// List returns the reports, oldest first. The caller must not change them.
func (d *Dir) List() []Report {
	if list := d.reports.Load(); list != nil {
		return *list
	}
	return nil
}

// PathOf returns the directory of a loss.
func (d *Dir) PathOf(r Report) string { return filepath.Join(d.path, r.ID) }

// Save writes a loss durably. One that was saved before keeps its files and its acknowledgement, unless it has since
// turned out to be committed.
func (d *Dir) Save(loss cluster.Loss, now time.Time) error {
	d.writing.Lock()
	defer d.writing.Unlock()

	r := describe(loss, now)
	isSaved := func(old Report) bool { return old.ID == r.ID && (old.IsCommitted || !r.IsCommitted) }
	if slices.ContainsFunc(d.List(), isSaved) {
		return nil
	}

	files := map[string]func(io.Writer) error{
		fileEntries: func(w io.Writer) error { return writeLines(w, readable(loss.Entries)) },
		fileAudit:   func(w io.Writer) error { return writeLines(w, loss.Records) },
	}
	if loss.IsCommitted || loss.IsPartial { // a mere tail must not need much space: the cluster has all that precedes it
		files[fileState] = loss.State.WriteSnapshot
	}
	for name, write := range files {
		if err := d.write(r, name, write); err != nil {
			return err
		}
	}
	return d.writeReport(r)
}

// Acknowledge marks all losses as acknowledged, and returns how many were not.
func (d *Dir) Acknowledge() (count int, err error) {
	d.writing.Lock()
	defer d.writing.Unlock()

	for _, r := range d.List() {
		if r.IsAcknowledged {
			continue
		}

		r.IsAcknowledged = true
		if err := d.writeReport(r); err != nil {
			return count, err
		}
		count++
	}
	return count, nil
}

func (d *Dir) writeReport(r Report) error {
	err := d.write(r, fileReport, func(w io.Writer) error {
		out := json.NewEncoder(w)
		out.SetIndent("", "  ")
		return out.Encode(r)
	})
	if err == nil {
		d.publish(r)
	}
	return err
}

// publish adds a report to the list, or replaces the one with its ID.
func (d *Dir) publish(r Report) {
	list := slices.DeleteFunc(slices.Clone(d.List()), func(old Report) bool { return old.ID == r.ID })
	list = append(list, r)
	slices.SortStableFunc(list, func(a, b Report) int { return a.At.Compare(b.At) })
	d.reports.Store(&list)
}

// write replaces one file of a loss.
func (d *Dir) write(r Report, name string, content func(io.Writer) error) error {
	if err := durable.MkdirAll(d.PathOf(r), 0o700); err != nil {
		return err
	}

	path := filepath.Join(d.PathOf(r), name)
	file, err := durable.Create(path, 0o600)
	if err != nil {
		return err
	}
	defer file.Discard()

	out := bufio.NewWriter(file)
	if err := errors.Join(content(out), out.Flush()); err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	return file.Commit(path)
}

func writeLines[T any](w io.Writer, list []T) error {
	lines := json.NewEncoder(w)
	for _, item := range list {
		if err := lines.Encode(item); err != nil {
			return err
		}
	}
	return nil
}

// savedCommand is a line of the file of entries. An entry that cannot be decoded has only Raw.
type savedCommand struct {
	Index   uint64          `json:"index"`
	Term    uint64          `json:"term"`
	Time    time.Time       `json:"time,omitzero"`
	Actor   string          `json:"actor,omitempty"`
	Command string          `json:"command,omitempty"`
	Body    json.RawMessage `json:"body,omitempty"`
	Raw     []byte          `json:"raw,omitempty"`
}

// readable returns the commands of some entries.
func readable(entries []fsm.LogEntry) (list []savedCommand) {
	for _, entry := range entries {
		e, err := fsm.DecodeEntry(entry.Data)
		if err != nil {
			list = append(list, savedCommand{Index: entry.Index, Term: entry.Term, Raw: entry.Data})
			continue
		}

		for _, c := range e.Commands {
			line := savedCommand{Index: entry.Index, Term: entry.Term, Time: e.Time, Actor: c.Actor, Command: c.Name, Body: c.Body}
			if !json.Valid(c.Body) {
				line.Body, line.Raw = nil, c.Body
			}
			list = append(list, line)
		}
	}
	return list
}

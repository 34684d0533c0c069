package audit

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/durable"
)

// files are the trail on disk: segments of lines in the order of the log, each named for
// the first index that it covers.
//
//	{"index":812,"time":…}     a record
//	{"through":4096}           there is no other record up to this index
type files struct {
	dir      string
	segments []segment // oldest first
	Coverage           // To is what has been written, or is known to have no lines
	marked   uint64    // the index of the last mark
	spare    []byte    // the buffer of an earlier write
}

type segment struct {
	from uint64
	size int64
}

const (
	fileCoverage  = "coverage.json"
	segmentSuffix = ".jsonl"
)

func (f *files) path(s segment) string {
	return filepath.Join(f.dir, fmt.Sprintf("%020d%s", s.from, segmentSuffix))
}

// openFiles opens the files of a directory. A line that a crash has cut in two is removed.
func openFiles(dir string) (*files, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	f := &files{dir: dir, Coverage: Coverage{Begin: 1}}
	raw, err := os.ReadFile(filepath.Join(dir, fileCoverage))
	if err == nil {
		err = json.Unmarshal(raw, &f.Coverage)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot read the audit trail's %s; rename the directory %s, and the node fetches the records that other nodes have: %w", fileCoverage, dir, err)
	}
	f.To = f.Begin - 1
	entries, err := os.ReadDir(dir) // in the order of their names
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		from, err := strconv.ParseUint(strings.TrimSuffix(e.Name(), segmentSuffix), 10, 64)
		info, statErr := e.Info()
		if err == nil && statErr == nil && strings.HasSuffix(e.Name(), segmentSuffix) {
			f.segments = append(f.segments, segment{from: from, size: info.Size()})
		}
	}
	if len(f.segments) == 0 {
		return f, nil
	}
	last := f.segments[len(f.segments)-1]
	f.To = last.from - 1
	err = f.scan(last, func(l line) bool {
		if l.mark {
			f.marked = max(f.marked, l.index)
			f.To = max(f.To, l.index)
		} else if l.index > 0 {
			f.To = max(f.To, l.index-1) // others of its index may be missing
		}
		return true
	})
	if err != nil {
		return nil, err
	}
	return f, f.cutLast(f.To)
}

// saveCoverage writes down where the trail begins and what it lacks.
func (f *files) saveCoverage() error {
	raw, err := json.Marshal(Coverage{Begin: f.Begin, Gaps: f.Gaps})
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(f.dir, fileCoverage), raw)
}

// write appends the records of a run. What the log delivers once more, after a restart,
// takes the place of the lines that are there.
func (f *files) write(r run) error {
	switch {
	case r.to == r.after && r.after <= f.To:
		return nil // the log will go on from here, or from before
	case r.after < f.To:
		if err := f.cut(r.after); err != nil {
			return err
		}
	case r.after > f.To:
		f.Gaps = append(f.Gaps, Span{f.To + 1, r.after})
		if err := f.saveCoverage(); err != nil {
			f.Gaps = f.Gaps[:len(f.Gaps)-1]
			return err
		}
		f.To = r.after
	}
	if len(r.entries) > 0 {
		lines, err := encode(f.spare, r.entries...)
		if err != nil {
			return err
		}
		if cap(lines) <= maxSpare {
			f.spare = lines
		}
		if err := f.append(lines); err != nil {
			return err
		}
	}
	f.To = r.to
	return nil
}

// append writes lines to the last segment, or to a new one if that is full or a gap follows it.
func (f *files) append(lines []byte) error {
	last := len(f.segments) - 1
	if last < 0 || f.segments[last].size >= segmentBytes || len(f.Gaps) > 0 && f.Gaps[len(f.Gaps)-1].To >= f.segments[last].from {
		if err := f.syncLast(); err != nil {
			return err
		}
		f.segments = append(f.segments, segment{from: f.To + 1})
		last++
	}
	s := &f.segments[last]
	file, err := os.OpenFile(f.path(*s), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	// At a place of its own choice: an earlier attempt may have left half a line there.
	_, err = file.WriteAt(lines, s.size)
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	s.size += int64(len(lines))
	return nil
}

// sync makes the trail durable, with a mark of what it covers.
func (f *files) sync() error {
	if f.To > f.marked {
		if err := f.append(fmt.Appendf(nil, "{\"through\":%d}\n", f.To)); err != nil {
			return err
		}
		f.marked = f.To
	}
	return f.syncLast()
}

// syncLast makes the last segment durable.
func (f *files) syncLast() error {
	if len(f.segments) == 0 {
		return nil
	}
	if err := durable.SyncFile(f.path(f.segments[len(f.segments)-1])); err != nil {
		return err
	}
	return durable.SyncDir(f.dir)
}

// cut removes all lines after an index.
func (f *files) cut(index uint64) error {
	for last := len(f.segments) - 1; last >= 0 && f.segments[last].from > index; last-- {
		if err := os.Remove(f.path(f.segments[last])); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		f.segments = f.segments[:last]
	}
	if err := f.cutLast(index); err != nil {
		return err
	}
	if gaps := subtract(f.Gaps, Span{index + 1, ^uint64(0) - 1}); !slices.Equal(gaps, f.Gaps) {
		f.Gaps = gaps
		if err := f.saveCoverage(); err != nil {
			return err
		}
	}
	f.To, f.marked = index, min(f.marked, index)
	return nil
}

// cutLast shortens the last segment to the lines up to an index.
func (f *files) cutLast(index uint64) error {
	if len(f.segments) == 0 {
		return nil
	}
	s := &f.segments[len(f.segments)-1]
	whole := int64(0)
	err := f.scan(*s, func(l line) bool {
		if l.torn || l.fault == "" && l.index > index {
			return false
		}
		whole += int64(len(l.text)) + 1
		return true
	})
	if err != nil || whole == s.size {
		return err
	}
	s.size = whole
	return os.Truncate(f.path(*s), whole)
}

// line is one line of a segment.
type line struct {
	index uint64
	text  []byte // without its end
	mark  bool
	torn  bool // without an end, as a crash leaves it
	// number is the line's place in its file, and fault what is wrong with it.
	number int
	fault  string
}

// scan reads a segment up to its known size, until visit returns false.
func (f *files) scan(s segment, visit func(line) bool) error {
	file, err := os.Open(f.path(s))
	if errors.Is(err, fs.ErrNotExist) {
		return nil // deleted as too old
	}
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	r := bufio.NewReaderSize(io.LimitReader(file, s.size), 256<<10)
	for n := 1; ; n++ {
		text, err := r.ReadBytes('\n')
		if errors.Is(err, io.EOF) && len(text) == 0 {
			return nil
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		l := parseLine(bytes.TrimSuffix(text, []byte("\n")))
		l.number, l.torn = n, err != nil
		if !visit(l) || l.torn {
			return nil
		}
	}
}

func parseLine(text []byte) line {
	l := line{text: text}
	rest, is := bytes.CutPrefix(text, []byte(`{"index":`))
	if !is {
		rest, l.mark = bytes.CutPrefix(text, []byte(`{"through":`))
	}
	index, err := strconv.ParseUint(string(rest[:max(0, bytes.IndexAny(rest, ",}"))]), 10, 64)
	if l.index = index; err != nil || !is && !l.mark || !json.Valid(text) {
		l.index, l.fault = 0, "is not a valid record"
	}
	return l
}

// insert adds a segment that was missing: all lines of a span that lies in a gap.
func (f *files) insert(s Span, lines []byte) error {
	if len(lines) > 0 {
		found := segment{from: s.From, size: int64(len(lines))}
		if err := durable.WriteFile(f.path(found), lines); err != nil {
			return err
		}
		at, there := slices.BinarySearchFunc(f.segments, s.From, func(have segment, from uint64) int { return cmp.Compare(have.from, from) })
		if there {
			f.segments[at] = found
		} else {
			f.segments = slices.Insert(f.segments, at, found)
		}
	}
	f.Gaps = subtract(f.Gaps, s)
	return f.saveCoverage()
}

// beginAt notes that no node has the lines before an index any more.
func (f *files) beginAt(index uint64) error {
	f.Begin, f.Gaps = index, subtract(f.Gaps, Span{1, index - 1})
	return f.saveCoverage()
}

// begun returns the time of a segment's first record; zero for none.
func (f *files) begun(s segment) (at time.Time, err error) {
	err = f.scan(s, func(l line) bool {
		var r fsm.AuditRecord
		if json.Unmarshal(l.text, &r) == nil {
			at = r.Time
		}
		return at.IsZero()
	})
	return at, err
}

// expire deletes the oldest segments.
func (f *files) expire(now time.Time) error {
	total := int64(0)
	for _, s := range f.segments {
		total += s.size
	}
	for len(f.segments) > 1 {
		oldest := f.path(f.segments[0])
		if total <= keepBytes {
			// By the records' own times: the machine's clock may be wrong.
			if next, err := f.begun(f.segments[1]); err != nil || next.IsZero() || now.Sub(next) <= keepFor {
				return err
			}
		}
		if err := f.beginAt(f.segments[1].from); err != nil {
			return err
		}
		if err := os.Remove(oldest); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		total -= f.segments[0].size
		f.segments = f.segments[1:]
	}
	return nil
}

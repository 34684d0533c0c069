package wal

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"sort"
	"syscall"
)

const (
	// diskPage is the unit in which a file is read again after an I/O error.
	diskPage = 4 << 10
	// filler stands for bytes that cannot be read. Zeros would look like space that was never written.
	filler = 0xFF
)

// Remains is what can be read of a damaged log of plain records. It never changes a file.
// It is an alias, so that a package that must not import this one can declare the same type.
type Remains = interface {
	// Scan passes each record that it can verify to take, in order and with flipped bits corrected. take must not keep the record.
	// at identifies it for ReadPart, and is never 0. hole is called once for each run of records that are lost.
	Scan(ctx context.Context, take func(index, at uint64, record []byte) error, hole func()) error
	// ReadPart fills b from an offset of a record, and checks nothing. Calls may overlap each other, but no Scan in another goroutine.
	ReadPart(at uint64, offset int, b []byte) error
	// IsInPlace reports whether the directory's path still leads to these files.
	IsInPlace() bool
	Close() error
}

// remains implements [Remains].
type remains struct {
	path  Directory
	dir   fs.FileInfo
	names []string
	// opened has a segment for each name, and segments has those that [Log.open] would read.
	opened, segments []*damagedSegment
}

// OpenRemains opens the files of a damaged log for reading.
func (d Directory) OpenRemains() (Remains, error) {
	r, err := d.openRemains(readOnlyDir{dir(d)})
	if err != nil {
		return nil, err
	}
	return r, nil
}

func (d Directory) openRemains(files Files) (r *remains, err error) {
	r = &remains{path: d}
	if r.dir, err = os.Stat(d.Path()); err != nil {
		return nil, err
	}
	if r.names, err = listSegments(files); err != nil {
		return nil, err
	}
	if err := r.load(newBoundedFiles(files, maxOpenSegments)); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// load opens the segments, and chooses the same ones as [Log.open].
func (r *remains) load(files Files) error {
	base := int64(0)
	for _, name := range r.names {
		s := &damagedSegment{name: name, base: base, unreadable: map[int64]bool{}}
		s.number, _ = parseName(name)
		r.opened = append(r.opened, s)
		if err := s.load(files); err != nil {
			return err
		}
		base += (s.size + alignment - 1) / alignment * alignment
	}

	r.segments = r.opened
	if n := len(r.segments); n > 0 {
		isStale, err := r.segments[n-1].isStale()
		if err != nil {
			return err
		}
		if isStale {
			r.segments = r.segments[:n-1]
		}
	}

	for i, s := range slices.Backward(r.segments) {
		if s.before == startsAnew {
			r.segments = r.segments[i:]
			break
		}
	}
	return nil
}

func (r *remains) Scan(ctx context.Context, take func(index, at uint64, record []byte) error, hole func()) error {
	scan := scanner{take: take, hole: func() error { hole(); return nil }}
	return scan.run(ctx, r.segments)
}

func (r *remains) ReadPart(at uint64, offset int, b []byte) error {
	start := int64(at) * alignment
	n := sort.Search(len(r.opened), func(n int) bool { return r.opened[n].base+r.opened[n].size >= start })
	if at == 0 || n == len(r.opened) || r.opened[n].file == nil {
		return fmt.Errorf("the log has no record at %d", at)
	}

	s := r.opened[n]
	from := start - s.base + int64(offset)
	if _, err := s.file.ReadAt(b, from); err != nil {
		return fmt.Errorf("reading a log segment: %w", err)
	}
	s.applyFlips(b, from)
	flip(b)
	return nil
}

func (r *remains) IsInPlace() bool {
	now, err := os.Stat(r.path.Path())
	if err != nil || !os.SameFile(now, r.dir) {
		return false
	}
	names, err := listSegments(dir(r.path))
	return err == nil && slices.Equal(names, r.names)
}

func (r *remains) Close() error {
	var errs []error
	for _, s := range r.opened {
		if s.file != nil {
			errs = append(errs, s.file.Close())
		}
	}
	return errors.Join(errs...)
}

// readOnlyDir is a directory whose open files cannot be written.
type readOnlyDir struct{ dir }

// Open implements [Files].
func (d readOnlyDir) Open(name string) (File, error) { return d.open(name, os.O_RDONLY) }

// damagedSegment is a segment's file, and the damage that was found in it so far.
type damagedSegment struct {
	file   File // nil if an I/O error keeps it from opening
	name   string
	number uint64
	// base is where it begins in all segments laid end to end.
	base, size int64

	// hasHeader says that the header is valid. before and reserved are 0 otherwise.
	hasHeader        bool
	before, reserved uint64

	flips      []bitFlip
	unreadable map[int64]bool // by the number of the disk page
}

// load opens the file and reads its header.
func (s *damagedSegment) load(files Files) (err error) {
	if s.file, err = files.Open(s.name); err == nil {
		s.size, err = s.file.Size()
	}
	if errors.Is(err, syscall.EIO) {
		s.unreadable[0] = true
		return nil
	}
	if err != nil {
		return fmt.Errorf("opening a log segment: %w", err)
	}

	head, err := s.read(nil, segmentHeader)
	if err != nil {
		return err
	}
	isValid := func(b []byte) bool {
		_, _, err := parseSegmentHeader(b)
		return err == nil
	}
	if !isValid(head) {
		s.correctHeader(head, 0, isValid)
	}

	s.before, s.reserved, err = parseSegmentHeader(head)
	s.hasHeader = err == nil
	return nil
}

// isTruncated reports whether the file is shorter than its header says.
func (s *damagedSegment) isTruncated() bool { return uint64(s.size) < s.reserved }

// isStale reports whether a crash came before the first append to this segment, the newest, was done.
func (s *damagedSegment) isStale() (bool, error) {
	b, err := s.read(nil, s.size)
	if err != nil || s.isTruncated() || len(s.unreadable) > 0 {
		return false, err
	}
	return s.at(segmentHeader).begunInVain(b[:writtenEnd(b)], s.hasHeader), nil
}

// at returns the segment as [Log.open] has it when it has read up to an offset.
func (s *damagedSegment) at(offset int64) *segment {
	return &segment{number: s.number, size: s.size, end: offset}
}

// read returns up to n bytes from the start of the file in a buffer, which it may replace. The known flips are corrected, and
// unreadable pages are filled.
func (s *damagedSegment) read(b []byte, n int64) ([]byte, error) {
	n = min(n, s.size)
	b = slices.Grow(b[:0], int(n))[:n]
	if n == 0 {
		return b, nil
	}

	_, err := s.file.ReadAt(b, 0)
	if errors.Is(err, syscall.EIO) {
		err = s.readPages(b)
	}
	if errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("log segment %s has shrunk since it was opened", s.name)
	}
	if err != nil {
		return nil, fmt.Errorf("reading a log segment: %w", err)
	}

	s.applyFlips(b, 0)
	return b, nil
}

func (s *damagedSegment) readPages(b []byte) error {
	for at := 0; at < len(b); at += diskPage {
		page := b[at:min(at+diskPage, len(b))]
		_, err := s.file.ReadAt(page, int64(at))
		if errors.Is(err, syscall.EIO) {
			s.unreadable[int64(at/diskPage)] = true
			for i := range page {
				page[i] = filler
			}
		} else if err != nil {
			return err
		}
	}
	return nil
}

// isReadable reports whether the disk has returned all bytes of a range.
func (s *damagedSegment) isReadable(from, to int64) bool {
	for page := from / diskPage; page*diskPage < to; page++ {
		if s.unreadable[page] {
			return false
		}
	}
	return true
}

// applyFlips corrects bytes that were read from an offset.
func (s *damagedSegment) applyFlips(b []byte, offset int64) {
	for _, f := range s.flips {
		f.toggle(b, offset)
	}
}

// correct inverts a bit in b, which was read from an offset, and in all later reads.
func (s *damagedSegment) correct(b []byte, offset int64, f bitFlip) {
	f.toggle(b, 0)
	s.flips = append(s.flips, bitFlip{at: offset + f.at, bit: f.bit})
}

// correctHeader corrects a header at an offset if one bit makes it valid, and reports whether it did.
func (s *damagedSegment) correctHeader(header []byte, offset int64, isValid func([]byte) bool) bool {
	f, isFound := findHeaderFlip(header, isValid)
	if isFound {
		s.correct(header, offset, f)
	}
	return isFound
}

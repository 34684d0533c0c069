package wal

import (
	"os"
	"testing"

	"github.com/pacelinehq/paceline/internal/sys/durable"
)

// The sizes of the format and of the index.
const (
	Alignment     = alignment
	RecordHeader  = recordHeader
	SegmentHeader = segmentHeader
	RecordStride  = recordStride
)

// RecordSize returns what a record with a payload takes.
func RecordSize(payload int) int64 { return recordSize(payload) }

// SegmentName returns the name of a segment's file.
func SegmentName(number uint64) string { return segmentName(number) }

// Mask changes a payload to what its file has.
func Mask(b []byte) { flip(b) }

// Segment only stands for a file.
type Segment = segment

// Place is where a record is.
type Place struct {
	Segment    *Segment
	At, Length int64
}

// Span is a part of a segment that begins with the record of an entry.
type Span struct {
	Segment *Segment
	First   uint64
	At, End int64
}

// Index is that of a log.
type Index struct{ x index }

func NewIndex(stride int64) *Index { return &Index{index{stride: stride}} }

func (i *Index) Add(entry uint64, p Place) { i.x.add(entry, place{p.Segment, p.At, p.Length}) }

func (i *Index) Cut(from uint64) { i.x.cut(from) }

func (i *Index) DropBefore(entry uint64) { i.x.dropBefore(entry) }

func (i *Index) IsEmpty() bool { return i.x.isEmpty() }

func (i *Index) Has(entry uint64) bool { return i.x.has(entry) }

func (i *Index) FirstSegment() *Segment { return i.x.runs[0].s }

func (i *Index) SecondSegment() uint64 { return i.x.secondSegment() }

func (i *Index) Find(entry uint64) Span {
	found := i.x.find(entry)
	return Span{found.s, found.first, found.at, found.end}
}

func (i *Index) Marks() (count int) {
	for _, r := range i.x.runs {
		count += len(r.marks)
	}
	return count
}

// Adapt gives a log other files and limits.
func (r UnreadRecords) Adapt(wrap func(Files) Files, maxOpen int, segmentSize int64) {
	bounded := r.log.files.(*boundedFiles)
	bounded.Files, bounded.limit = wrap(bounded.Files), maxOpen
	r.log.segmentSize = segmentSize
}

// UseSegment calls use with a segment's file, as a read does.
func (r *Records) UseSegment(n int, use func(File) error) error {
	return r.log.segments[n].File.(*boundedFile).do(use)
}

// CachedFile is a file with a cache of a test.
type CachedFile struct {
	File
	ReadCached func(b []byte, at int64) bool
}

func (f CachedFile) readCached(b []byte, at int64) bool { return f.ReadCached(b, at) }

// MaxUnhashed is the largest payload without a hash that is corrected.
const MaxUnhashed = maxUnhashed

// Checksum is the CRC of a payload.
func Checksum(b []byte) uint32 { return checksum(b) }

// OpenRemainsIn reads other files than those of the directory.
func (d Directory) OpenRemainsIn(files Files) (Remains, error) { return d.openRemains(files) }

// BeforeRename has a function see each rename of a directory first, and fail it.
func BeforeRename(t *testing.T, check func() error) {
	t.Cleanup(func() { rename = durable.Rename })
	rename = func(from, to string) error {
		if err := check(); err != nil {
			return err
		}
		return durable.Rename(from, to)
	}
}

// ReplaceLink has a function stand for the creation of hard links.
func ReplaceLink(t *testing.T, link func(from, to string) error) {
	t.Cleanup(func() { hardLink = os.Link })
	hardLink = link
}

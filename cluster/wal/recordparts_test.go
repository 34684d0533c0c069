package wal_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/pacelinehq/paceline/cluster/wal"
)

const (
	smallSegment = 64 << 10
	allSegments  = 1000
)

// watchedFiles counts what a log does with its directory. It syncs nothing.
type watchedFiles struct {
	wal.Files
	bytesRead, open atomic.Int64
	// isCached says whether the system's cache has all bytes or none.
	isCached atomic.Bool
	// failure, if it is set, is the error of all reads in the second segment.
	failure error
}

func (w *watchedFiles) Open(name string) (wal.File, error) { return w.watch(name, w.Files.Open) }

func (w *watchedFiles) Create(name string) (wal.File, error) { return w.watch(name, w.Files.Create) }

func (w *watchedFiles) Sync() error { return nil }

func (w *watchedFiles) watch(name string, open func(string) (wal.File, error)) (wal.File, error) {
	f, err := open(name)
	if err != nil {
		return nil, err
	}
	w.open.Add(1)

	readCached := func(b []byte, at int64) bool {
		_, err := f.ReadAt(b, at)
		return err == nil && w.isCached.Load()
	}
	return wal.CachedFile{File: watchedFile{f, w, name}, ReadCached: readCached}, nil
}

type watchedFile struct {
	wal.File
	files *watchedFiles
	name  string
}

func (f watchedFile) ReadAt(b []byte, at int64) (int, error) {
	if f.files.failure != nil && f.name == wal.SegmentName(2) {
		return 0, &os.PathError{Op: "read", Path: f.name, Err: f.files.failure}
	}
	f.files.bytesRead.Add(int64(len(b)))
	return f.File.ReadAt(b, at)
}

func (f watchedFile) Sync() error { return nil }

func (f watchedFile) Refresh() error { return nil }

func (f watchedFile) Close() error {
	f.files.open.Add(-1)
	return f.File.Close()
}

// prepareWatched prepares a log with small segments, of which some may be open.
func prepareWatched(t *testing.T, dir string, maxOpen int) (wal.UnreadRecords, *watchedFiles) {
	r, err := wal.PrepareRecords(dir)
	must(t, err)
	t.Cleanup(func() { must(t, r.Close()) })

	files := &watchedFiles{}
	r.Adapt(func(own wal.Files) wal.Files {
		files.Files = own
		return files
	}, maxOpen, smallSegment)
	return r, files
}

// contentOf returns a record. Some share their span with others, and some are larger than a stride.
func contentOf(at uint64) []byte {
	sizes := []int{1, 300, 17, 900, 3 * wal.RecordStride, 5, wal.RecordStride - wal.RecordHeader, 2000, 64}
	b := make([]byte, sizes[at%uint64(len(sizes))])
	_, _ = rand.NewChaCha8([32]byte{byte(at), byte(at >> 8)}).Read(b) // never fails
	return b
}

// writeRecords returns the directory of a closed log.
func writeRecords(t *testing.T, count uint64) (dir string) {
	dir = t.TempDir()
	r, _ := prepareWatched(t, dir, allSegments)
	must(t, r.Replay(nil))
	for at := uint64(1); at < count; at += 2 {
		must(t, r.Append([][]byte{contentOf(at), contentOf(at + 1)}))
	}
	must(t, r.Close())
	return dir
}

// forEachPart calls read for the whole of each record, for its ends and for its middle, and compares what that has read.
func forEachPart(t *testing.T, r *wal.Records, read func(at uint64, offset int, b []byte) error) {
	t.Helper()
	first, last := r.Bounds()
	for at := first; at <= last; at++ {
		want := contentOf(at)
		n := len(want)
		for _, part := range [][2]int{{0, n}, {0, 1}, {n - 1, n}, {n / 3, n - n/3}} {
			got := make([]byte, part[1]-part[0])
			if err := read(at, part[0], got); err != nil || !bytes.Equal(got, want[part[0]:part[1]]) {
				t.Errorf("the bytes %v of record %d are wrong: %v", part, at, err)
				return
			}
		}
	}
}

func cachedPartOf(r *wal.Records) func(uint64, int, []byte) error {
	return func(at uint64, offset int, b []byte) error {
		if !r.ReadCachedPart(at, offset, b) {
			return errors.New("not cached")
		}
		return nil
	}
}

func TestPartsOfRecords(t *testing.T) {
	r, files := prepareWatched(t, writeRecords(t, 100), allSegments)
	must(t, r.Replay(nil))
	must(t, r.Append([][]byte{contentOf(101), contentOf(102)}))
	must(t, r.DropBefore(39)) // within a span
	forEachPart(t, r.Records, r.ReadPart)

	b := make([]byte, 1)
	for at := uint64(39); at <= 102; at++ {
		if r.ReadCachedPart(at, 0, b) {
			t.Fatalf("record %d was read without a cache", at)
		}
	}

	files.isCached.Store(true)
	before := files.bytesRead.Load()
	forEachPart(t, r.Records, cachedPartOf(r.Records))
	if read := files.bytesRead.Load() - before; read != 0 {
		t.Errorf("cached reads have waited for %d bytes from the disk", read)
	}

	wantGone := func(at uint64) {
		t.Helper()
		if r.ReadPart(at, 0, b) == nil || r.ReadCachedPart(at, 0, b) {
			t.Errorf("record %d was read", at)
		}
	}
	wantGone(38)
	wantGone(103)
	must(t, r.Close())
	wantGone(50)
}

func TestPartOfALargeRecordIsReadAlone(t *testing.T) {
	r, files := prepareWatched(t, writeRecords(t, 10), allSegments)
	must(t, r.Replay(nil))

	before := files.bytesRead.Load()
	must(t, r.ReadPart(4, wal.RecordStride, make([]byte, 100)))
	if read := files.bytesRead.Load() - before; read != 100 {
		t.Errorf("a part of 100 bytes has taken %d", read)
	}
}

func TestPartsFromTheSystemsCache(t *testing.T) {
	r, err := wal.OpenRecords(t.TempDir())
	must(t, err)
	defer func() { must(t, r.Close()) }()
	for at := uint64(1); at <= 9; at++ {
		must(t, r.Append([][]byte{contentOf(at)}))
	}

	if !r.ReadCachedPart(1, 0, make([]byte, 1)) {
		t.Skip("needs a file system that reads without waiting")
	}
	forEachPart(t, r, func(at uint64, offset int, b []byte) error {
		if r.ReadCachedPart(at, offset, b) {
			return nil
		}
		return r.ReadPart(at, offset, b) // the system may empty its cache at any time
	})
}

func TestReplayReadsEachByteAboutOnce(t *testing.T) {
	const records = 2000
	r, files := prepareWatched(t, writeRecords(t, records), allSegments)

	taken := uint64(0)
	must(t, r.Replay(func(at uint64, record []byte) error {
		if taken++; at != taken || !bytes.Equal(record, contentOf(at)) {
			t.Fatalf("record %d comes as number %d, or is wrong", at, taken)
		}
		return nil
	}))

	if read, size := files.bytesRead.Load(), r.Size(); taken != records || read > size*11/10 {
		t.Errorf("it has read %d bytes for %d records in %d bytes", read, taken, size)
	}
}

func TestReplayTellsDamageFromOtherErrors(t *testing.T) {
	dir := writeRecords(t, 100)
	for failure, want := range map[error]bool{syscall.EIO: true, syscall.ENOMEM: false} {
		r, files := prepareWatched(t, dir, allSegments)
		files.failure = failure

		err := r.Replay(nil)
		if _, isDamage := errors.AsType[*wal.DamagedError](err); err == nil || isDamage != want {
			t.Errorf("after %q, the error is %T: %v", failure, err, err)
		}
	}

	refusal := errors.New("refused")
	r, _ := prepareWatched(t, dir, allSegments)
	if err := r.Replay(func(uint64, []byte) error { return refusal }); !errors.Is(err, refusal) {
		t.Errorf("after its caller's error, the error is %v", err)
	}
}

func TestReplayPassesNoBadPayloadOn(t *testing.T) {
	for _, bad := range []uint64{2, 4, 97} { // small and large, and in the newest segment
		dir := writeRecords(t, 100)
		flipFirstBit(t, dir, bad)

		r, _ := prepareWatched(t, dir, allSegments)
		taken := uint64(0)
		err := r.Replay(func(at uint64, _ []byte) error {
			taken = at
			return nil
		})
		if _, isDamage := errors.AsType[*wal.DamagedError](err); !isDamage || taken != bad-1 {
			t.Errorf("record %d is bad; the replay has ended after %d with %v", bad, taken, err)
		}
	}
}

// flipFirstBit changes the payload of a record in its file.
func flipFirstBit(t *testing.T, dir string, at uint64) {
	masked := contentOf(at)
	wal.Mask(masked)

	names, err := filepath.Glob(filepath.Join(dir, "*.seg"))
	must(t, err)
	for _, name := range names {
		content, err := os.ReadFile(name)
		must(t, err)
		if n := bytes.Index(content, masked); n >= 0 {
			content[n] ^= 1
			must(t, os.WriteFile(name, content, 0o600))
			return
		}
	}
	t.Fatalf("no file has record %d", at)
}

func TestOpenSegmentsStayBoundedUnderConcurrentReads(t *testing.T) {
	const limit, readers, records = 3, 8, 600
	r, files := prepareWatched(t, writeRecords(t, records), limit)
	must(t, r.Replay(nil))
	if open := files.open.Load(); open > limit {
		t.Errorf("%d segments are open after the replay", open)
	}

	var wg sync.WaitGroup
	for reader := range uint64(readers) {
		wg.Go(func() {
			random := rand.New(rand.NewPCG(reader, 0))
			for range 500 {
				at := 1 + random.Uint64N(records)
				want := contentOf(at)
				got := make([]byte, len(want))
				if err := r.ReadPart(at, 0, got); err != nil || !bytes.Equal(got, want) {
					t.Errorf("record %d is wrong: %v", at, err)
					return
				}
				if open := files.open.Load(); open > limit+2*(readers+1) { // each user may read one file, and open or close another
					t.Errorf("%d segments are open", open)
					return
				}
			}
		})
	}
	for at := uint64(records + 1); at < 2*records; at++ {
		must(t, r.Append([][]byte{contentOf(at)}))
	}
	wg.Wait()

	forEachPart(t, r.Records, r.ReadPart)
	if open := files.open.Load(); open > limit {
		t.Errorf("%d segments are open after the reads", open)
	}
	must(t, r.Close())
	if open := files.open.Load(); open != 0 {
		t.Errorf("%d segments are open after the close", open)
	}
}

// More segments than the limit are in use at once.
func TestOpenSegmentsReturnToTheirLimit(t *testing.T) {
	const limit = 2
	r, files := prepareWatched(t, writeRecords(t, 300), limit)
	must(t, r.Replay(nil))

	var readFrom func(segment int) error
	readFrom = func(segment int) error {
		if segment == 3*limit {
			return nil
		}
		return r.UseSegment(segment, func(f wal.File) error {
			inner := readFrom(segment + 1)
			_, err := f.ReadAt(make([]byte, 1), 0)
			return errors.Join(inner, err)
		})
	}
	must(t, readFrom(0))

	forEachPart(t, r.Records, r.ReadPart)
	if open := files.open.Load(); open > limit {
		t.Errorf("%d segments are open, want at most %d", open, limit)
	}
}

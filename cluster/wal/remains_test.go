package wal_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/wal"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// specimen is a log in memory, with what was appended to it.
type specimen struct {
	t           testing.TB
	disk        *disk
	segmentSize int64
	records     [][]byte
}

func noise(seed, size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(b) // never fails
	return b
}

// newSpecimen appends records of some sizes, each as a batch of its own.
func newSpecimen(t testing.TB, segmentSize int64, sizes ...int) *specimen {
	s := &specimen{t: t, disk: newDisk(nil), segmentSize: segmentSize}
	log, err := s.open(nil)
	must(t, err)
	for n, size := range sizes {
		s.records = append(s.records, noise(n, size))
		must(t, log.Append(s.records[n:]))
	}
	must(t, log.Close())
	return s
}

// newUnhashed writes one record as release 0.8.0 does, and a small one behind it.
func newUnhashed(t testing.TB, size int) *specimen {
	s := &specimen{t: t, disk: newDisk(nil), segmentSize: smallSegment, records: [][]byte{noise(0, size), noise(1, 8)}}
	log, err := wal.Open(s.disk, s.segmentSize)
	must(t, err)
	for n, data := range s.records {
		must(t, log.StoreLog(&raft.Log{Index: uint64(n + 1), Type: raft.LogConfiguration, Data: data}))
	}
	return s
}

func (s *specimen) open(take func(uint64, []byte) error) (*wal.Records, error) {
	r, err := wal.PrepareRecords(".")
	must(s.t, err)
	r.Adapt(func(wal.Files) wal.Files { return s.disk }, allSegments, s.segmentSize)
	return r.Records, r.Replay(take)
}

func (s *specimen) clone() *specimen {
	c := *s
	c.disk = newDisk(nil)
	for name, n := range s.disk.now {
		c.setFile(name, slices.Clone(n.now))
	}
	return &c
}

func (s *specimen) setFile(name string, content []byte) {
	s.disk.now[name] = &inode{now: content, touched: map[int]bool{}}
}

func (s *specimen) names() []string { return slices.Sorted(maps.Keys(s.disk.now)) }

func (s *specimen) segment(number uint64) []byte { return s.disk.now[wal.SegmentName(number)].now }

// locate returns the segment of a record, and the offset of its header.
func (s *specimen) locate(index int) (name string, at int) {
	masked := slices.Clone(s.records[index-1])
	wal.Mask(masked)
	for name, n := range s.disk.now {
		if at := bytes.Index(n.now, masked); at >= 0 {
			return name, at - wal.RecordHeader
		}
	}
	s.t.Fatalf("no segment has record %d", index)
	return "", 0
}

// stored returns the bytes of a record in its file.
func (s *specimen) stored(index int) (header, payload []byte) {
	name, at := s.locate(index)
	b := s.disk.now[name].now[at:]
	return b[:wal.RecordHeader], b[wal.RecordHeader:][:len(s.records[index-1])]
}

func (s *specimen) scan() string { return s.scanIn(s.disk) }

// scanIn returns the indexes that a scan finds, with _ for each hole. It checks each record, also as ReadPart gives it.
func (s *specimen) scanIn(files wal.Files) string {
	s.t.Helper()
	r, err := wal.Directory(".").OpenRemainsIn(files)
	must(s.t, err)

	var found []string
	places := map[uint64][]byte{}
	take := func(index, at uint64, record []byte) error {
		if !bytes.Equal(record, s.records[index-1]) {
			s.t.Errorf("record %d has other bytes than were written", index)
		}
		found = append(found, fmt.Sprint(index))
		places[at] = s.records[index-1]
		return nil
	}
	must(s.t, r.Scan(s.t.Context(), take, func() { found = append(found, "_") }))

	for at, want := range places {
		for _, offset := range []int{0, len(want) / 2} {
			part := make([]byte, len(want)-offset)
			if err := r.ReadPart(at, offset, part); err != nil || !bytes.Equal(part, want[offset:]) {
				s.t.Errorf("ReadPart(%d, %d) gives other bytes than were written: %v", at, offset, err)
			}
		}
	}
	must(s.t, r.Close())
	return strings.Join(found, " ")
}

// wantWithout returns the result of a scan that lacks the records which overlap a range of a file.
func (s *specimen) wantWithout(file string, from, to int) string {
	var want []string
	hasHeader := from >= wal.SegmentHeader
	for n, record := range s.records {
		name, at := s.locate(n + 1)
		if name == file && at == wal.SegmentHeader && !hasHeader {
			want = append(want, "_")
		}
		if name == file && at < to && from < at+wal.RecordHeader+len(record) {
			want = append(want, "_")
		} else {
			want = append(want, fmt.Sprint(n+1))
		}
	}
	return strings.Join(slices.Compact(want), " ")
}

// twoSegments has the records 1 to 3 in its first segment, and 4 and 5 in its second one.
func twoSegments(t testing.TB) *specimen { return newSpecimen(t, 320, 9, 40, 21, 30, 16) }

// fourSegments has two records in each segment.
func fourSegments(t testing.TB) *specimen {
	return newSpecimen(t, 2048, 800, 800, 700, 700, 800, 800, 800, 800)
}

func TestScanCorrectsEachBit(t *testing.T) {
	intact := twoSegments(t)
	for _, name := range intact.names() {
		for bit := range 8 * len(intact.disk.now[name].now) {
			s := intact.clone()
			s.disk.now[name].now[bit/8] ^= 1 << (bit % 8)
			if got := s.scan(); got != "1 2 3 4 5" {
				t.Fatalf("with bit %d of byte %d of %s flipped, the scan finds %s", bit%8, bit/8, name, got)
			}
		}
	}
}

func TestScan(t *testing.T) {
	const all = "1 2 3 4 5 6 7 8"
	remove := func(number uint64) func(*specimen) {
		return func(s *specimen) { delete(s.disk.now, wal.SegmentName(number)) }
	}
	truncate := func(number uint64, size int) func(*specimen) {
		return func(s *specimen) { s.setFile(wal.SegmentName(number), s.segment(number)[:size]) }
	}

	for _, c := range []struct {
		name   string
		damage func(*specimen)
		want   string
	}{
		{"intact", func(*specimen) {}, all},
		{"a flip in a header and one in its payload", func(s *specimen) {
			header, payload := s.stored(3)
			header[0] ^= 4
			payload[99] ^= 1
		}, all},
		{"two flips in a payload", func(s *specimen) {
			_, payload := s.stored(3)
			payload[5] ^= 3
		}, "1 2 _ 4 5 6 7 8"},
		{"two flips in a header", func(s *specimen) {
			header, _ := s.stored(3)
			header[1] ^= 3
		}, "1 2 _ 4 5 6 7 8"},
		{"two flips in the last record", func(s *specimen) {
			_, payload := s.stored(8)
			payload[5] ^= 3
		}, "1 2 3 4 5 6 7 _"},
		{"two flips in a segment's header", func(s *specimen) { s.segment(2)[9] ^= 3 }, "1 2 _ 3 4 5 6 7 8"},
		{"a missing file", remove(2), "1 2 _ 5 6 7 8"},
		{"a missing file that was shorter than the one before it", func(s *specimen) {
			remove(2)(s)
			s.segment(3)[wal.SegmentHeader] ^= 3
		}, "1 2 _ 6 7 8"},
		{"a missing oldest file", remove(1), "3 4 5 6 7 8"},
		{"an empty oldest file", truncate(1, 0), "_ 3 4 5 6 7 8"},
		{"a file that ends in a record", truncate(2, 1001), "1 2 3 _ 5 6 7 8"},
		{"a newest file that ends behind a record", truncate(4, wal.SegmentHeader+int(wal.RecordSize(800))), "1 2 3 4 5 6 7 _"},
		{"a newest file with only its header", truncate(4, wal.SegmentHeader), "1 2 3 4 5 6 _"},
		{"a torn tail", func(s *specimen) { clear(s.segment(4)[3*sector:]) }, "1 2 3 4 5 6 7"},
		{"a torn tail with a flip in its header", func(s *specimen) {
			header, _ := s.stored(8)
			header[9] ^= 1
			clear(s.segment(4)[3*sector:])
		}, "1 2 3 4 5 6 7"},
		{"an empty newest file", func(s *specimen) { s.setFile(wal.SegmentName(5), nil) }, all},
		{"a newest file without a header", func(s *specimen) { s.setFile(wal.SegmentName(5), make([]byte, 2048)) }, all},
		{"a file from before the log began anew", func(s *specimen) { s.setFile(wal.SegmentName(0), noise(0, 99)) }, all},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := fourSegments(t)
			c.damage(s)
			if got := s.scan(); got != c.want {
				t.Errorf("the scan finds %s, want %s", got, c.want)
			}
		})
	}
}

// TestScanTakesNoGarbageForAFlip damages a payload in many bits, so that it has the CRC of one flipped bit.
func TestScanTakesNoGarbageForAFlip(t *testing.T) {
	s := fourSegments(t)
	_, payload := s.stored(3)
	oneFlip := slices.Clone(payload)
	oneFlip[7] ^= 1

	polynomial := []byte{0xF1, 0x76, 0xEC, 0x05, 0x01}
	copy(payload, oneFlip)
	for i, b := range polynomial {
		payload[100+i] ^= b
	}
	if wal.Checksum(payload) != wal.Checksum(oneFlip) {
		t.Fatal("the damage has another CRC than one flip")
	}

	if got := s.scan(); got != "1 2 _ 4 5 6 7 8" {
		t.Errorf("the scan finds %s", got)
	}
}

func TestScanCorrectsLargeRecordsOnlyWithAHash(t *testing.T) {
	for _, c := range []struct {
		s    *specimen
		want string
	}{
		{newUnhashed(t, wal.MaxUnhashed), "1 2"},
		{newUnhashed(t, wal.MaxUnhashed+1), "_ 2"},
		{newSpecimen(t, smallSegment, 1<<20, 8), "1 2"},
	} {
		_, payload := c.s.stored(1)
		payload[0] ^= 1
		if got := c.s.scan(); got != c.want {
			t.Errorf("with a flip in %d bytes, the scan finds %s, want %s", len(payload), got, c.want)
		}
	}
}

// TestScanTakesNoZeroedSectorForAFlip zeroes a sector of a record without a hash, and gives it the CRC of one flipped bit.
func TestScanTakesNoZeroedSectorForAFlip(t *testing.T) {
	s := newUnhashed(t, 4*sector)
	_, payload := s.stored(1)
	oneFlip := slices.Clone(payload)
	oneFlip[7] ^= 1

	// The last four bytes of a payload can give it any CRC: run the shift register backwards from the difference.
	clear(s.segment(1)[sector : 2*sector])
	register := wal.Checksum(payload) ^ wal.Checksum(oneFlip)
	for range 32 {
		register = register<<1 ^ 0x05EC76F1*(register>>31)
	}
	for i := range 4 {
		payload[len(payload)-4+i] ^= byte(register >> (8 * i))
	}
	if wal.Checksum(payload) != wal.Checksum(oneFlip) {
		t.Fatal("the damage has another CRC than one flip")
	}

	if got := s.scan(); got != "_ 2" {
		t.Errorf("the scan finds %s", got)
	}
}

// manySizes fill some segments of 16 KiB. The last record is alone in its sectors.
func manySizes() (sizes []int) {
	for n := range 40 {
		sizes = append(sizes, []int{24, 1400, 96, 16, 3000, 200}[n%6])
	}
	return append(sizes, 2000, 16)
}

func TestScanLosesOnlyTheRecordsOfABadSector(t *testing.T) {
	intact := newSpecimen(t, 16<<10, manySizes()...)
	lastFile, lastRecord := intact.locate(len(intact.records))

	for _, name := range intact.names() {
		for at := 0; at < len(intact.disk.now[name].now); at += sector {
			if name == lastFile && at+sector > lastRecord {
				break // zeros there are a torn tail
			}

			want := intact.wantWithout(name, at, at+sector)
			for kind, content := range map[string][]byte{"zeroed": make([]byte, sector), "garbled": noise(at, sector)} {
				s := intact.clone()
				copy(s.disk.now[name].now[at:], content)
				if got := s.scan(); got != want {
					t.Fatalf("with byte %d of %s %s, the scan finds\n%s, want\n%s", at, name, kind, got, want)
				}
			}
		}
	}
}

// badRange is a disk on which a range of one file cannot be read. If the range is empty, the file does not open.
type badRange struct {
	*disk
	name     string
	from, to int
	err      error
}

func (d badRange) Open(name string) (wal.File, error) {
	f, err := d.disk.Open(name)
	switch {
	case name != d.name:
		return f, err
	case d.from == d.to:
		return nil, d.err
	}
	return badFile{f, d}, err
}

type badFile struct {
	wal.File
	bad badRange
}

func (f badFile) ReadAt(b []byte, at int64) (int, error) {
	if int(at) < f.bad.to && f.bad.from < int(at)+len(b) {
		return 0, f.bad.err
	}
	return f.File.ReadAt(b, at)
}

func TestScanLosesOnlyTheRecordsOfAnUnreadablePage(t *testing.T) {
	const page = 4 << 10
	s := newSpecimen(t, 4*page, manySizes()...)
	lastFile, lastRecord := s.locate(len(s.records))

	for _, name := range s.names() {
		for at := 0; at < 4*page; at += page {
			want := s.wantWithout(name, at, at+page)
			if name == lastFile && at > lastRecord {
				want += " _" // later records may be there
			}
			if got := s.scanIn(badRange{s.disk, name, at, at + sector, syscall.EIO}); got != want {
				t.Errorf("without byte %d of %s, the scan finds\n%s, want\n%s", at, name, got, want)
			}
		}

		want := s.wantWithout(name, 0, 4*page)
		if got := s.scanIn(badRange{disk: s.disk, name: name, err: syscall.EIO}); got != want {
			t.Errorf("without %s, the scan finds\n%s, want\n%s", name, got, want)
		}
	}
}

// TestScanPassesNoRecordThatCannotBeReadAgain has a payload that equals the filler of an unreadable page.
func TestScanPassesNoRecordThatCannotBeReadAgain(t *testing.T) {
	filler := bytes.Repeat([]byte{0xFF}, 16<<10)
	wal.Mask(filler)
	s := newSpecimen(t, smallSegment)
	s.records = [][]byte{filler, noise(1, 8)}
	log, err := s.open(nil)
	must(t, err)
	must(t, log.Append(s.records))

	if got := s.scanIn(badRange{s.disk, wal.SegmentName(1), 5000, 5001, syscall.EIO}); got != "_ 2" {
		t.Errorf("the scan finds %s", got)
	}
}

func TestScanTakesOtherErrorsForNoDamage(t *testing.T) {
	s := fourSegments(t)
	for _, size := range []int{0, 1} {
		_, err := wal.Directory(".").OpenRemainsIn(badRange{s.disk, wal.SegmentName(2), 0, size, syscall.EMFILE})
		if !errors.Is(err, syscall.EMFILE) {
			t.Errorf("OpenRemains returns %v", err)
		}
	}

	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct {
		ctx           context.Context
		files         wal.Files
		refusal, want error
	}{
		{t.Context(), badRange{s.disk, wal.SegmentName(2), 999, 1000, syscall.ENOMEM}, nil, syscall.ENOMEM},
		{t.Context(), s.disk, errDisk, errDisk},
		{cancelled, s.disk, nil, context.Canceled},
	} {
		r, err := wal.Directory(".").OpenRemainsIn(c.files)
		must(t, err)
		err = r.Scan(c.ctx, func(_, _ uint64, _ []byte) error { return c.refusal }, func() { t.Error("the scan reports a hole") })
		if !errors.Is(err, c.want) {
			t.Errorf("Scan returns %v, want %v", err, c.want)
		}
	}
}

// TestScanAgreesWithOpen takes logs through failed appends and power cuts, which leave no hole.
func TestScanAgreesWithOpen(t *testing.T) {
	for seed := range uint64(tier.Seeds(300, 1000, 50_000)) {
		r := rand.New(rand.NewPCG(seed, 1))
		s := &specimen{t: t, disk: newDisk(r), segmentSize: 4 << 10}
		log, err := s.open(nil)
		must(t, err)

		for range 4 {
			s.disk.fails = 0.15
			for range r.IntN(12) {
				_ = log.Append([][]byte{noise(r.Int(), r.IntN(900)), noise(r.Int(), r.IntN(900))}) // the disk fails on purpose
			}
			s.disk.fails = 0
			s.disk.crash()

			crashed := s.clone()
			var want []string
			log, err = s.open(func(index uint64, record []byte) error {
				crashed.records = append(crashed.records, slices.Clone(record))
				want = append(want, fmt.Sprint(index))
				return nil
			})
			must(t, err)
			if got := crashed.scan(); got != strings.Join(want, " ") || t.Failed() {
				t.Fatalf("seed %d: the scan finds %s, and the log opens with %s", seed, got, want)
			}
		}
	}
}

package wal_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/cluster/wal"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// indexModel is an index, and the plain list of places that it stands for.
type indexModel struct {
	r      *rand.Rand
	index  *wal.Index
	stride int64
	// places begins with the entry base. The entries before first are dropped, but their records may still begin a span.
	base, first uint64
	places      []wal.Place
	// The next record begins at end of the newest segment.
	newest *wal.Segment
	end    int64
}

func (m *indexModel) next() uint64 { return m.base + uint64(len(m.places)) }

func (m *indexModel) anyEntry() uint64 { return m.first + m.r.Uint64N(m.next()-m.first) }

// write returns the place of a new record.
func (m *indexModel) write(payload int) wal.Place {
	if m.newest == nil || m.r.IntN(40) == 0 {
		m.newest, m.end = new(wal.Segment), wal.SegmentHeader
	}

	p := wal.Place{Segment: m.newest, At: m.end, Length: wal.RecordSize(payload)}
	m.end += p.Length
	return p
}

func (m *indexModel) add() {
	if m.first == m.next() { // an empty log may go on anywhere
		m.base = m.first + m.r.Uint64N(3)
		m.first, m.places = m.base, nil
	}

	nearStride := wal.RecordStride - wal.RecordHeader + wal.Alignment*(m.r.IntN(3)-1)
	sizes := []int{0, m.r.IntN(100), m.r.IntN(1000), m.r.IntN(1000), m.r.IntN(3 * wal.RecordStride), nearStride}
	p := m.write(sizes[m.r.IntN(len(sizes))])
	m.index.Add(m.next(), p)
	m.places = append(m.places, p)
}

func (m *indexModel) step() {
	switch n := m.r.IntN(25); {
	case n > 1 || m.first == m.next():
		m.add()
	case n == 0:
		from := m.anyEntry()
		m.write(0) // the record of the cut
		m.index.Cut(from)
		m.places = m.places[:from-m.base]
	default:
		m.first = m.anyEntry()
		m.index.DropBefore(m.first)
	}
}

func (m *indexModel) check() error {
	x := m.index
	if x.IsEmpty() != (m.first == m.next()) || x.Has(m.first-1) || x.Has(m.next()) {
		return fmt.Errorf("its entries are not those from %d up to %d", m.first, m.next())
	}
	if x.IsEmpty() {
		return nil
	}

	for entry := m.first; entry < m.next(); entry++ {
		if err := m.checkEntry(entry); err != nil {
			return fmt.Errorf("entry %d: %w", entry, err)
		}
	}

	live, second := m.places[m.first-m.base:], m.next()
	if n := slices.IndexFunc(live, func(p wal.Place) bool { return p.Segment != live[0].Segment }); n >= 0 {
		second = m.first + uint64(n)
	}
	if x.FirstSegment() != live[0].Segment || x.SecondSegment() != second {
		return fmt.Errorf("the second segment begins with entry %d, want %d; or the first one is wrong", x.SecondSegment(), second)
	}
	return nil
}

// checkEntry walks through the entry's span, as a read does.
func (m *indexModel) checkEntry(entry uint64) error {
	if !m.index.Has(entry) {
		return errors.New("it is missing")
	}

	found := m.index.Find(entry)
	if found.First < m.base || found.First > entry {
		return fmt.Errorf("its span %+v begins with another entry", found)
	}
	at := found.At
	for _, p := range m.places[found.First-m.base : entry-m.base+1] {
		if p.Segment != found.Segment || p.At != at {
			return fmt.Errorf("its span %+v lacks the record %+v", found, p)
		}
		at += p.Length
	}

	isAlone := found.First == entry && found.End == at
	if found.End < at || (!isAlone && found.End-found.At >= 2*m.stride) {
		return fmt.Errorf("its span is %+v, and its record ends at %d", found, at)
	}
	return nil
}

func TestIndexAgreesWithAList(t *testing.T) {
	for _, stride := range []int64{0, wal.RecordStride} {
		for seed := range uint64(tier.Seeds(100, 100, 10_000)) {
			m := &indexModel{r: rand.New(rand.NewPCG(seed, 0)), index: wal.NewIndex(stride), stride: stride, base: 1, first: 1}
			for step := range 400 {
				m.step()
				if err := m.check(); err != nil {
					t.Fatalf("stride %d, seed %d, step %d: %v", stride, seed, step, err)
				}
			}
		}
	}
}

func TestIndexOfSmallRecordsHasOneMarkForEachStride(t *testing.T) {
	x, s, size := wal.NewIndex(wal.RecordStride), new(wal.Segment), wal.RecordSize(16)
	const records = 10_000
	for n := range int64(records) {
		x.Add(uint64(n+1), wal.Place{Segment: s, At: wal.SegmentHeader + n*size, Length: size})
	}

	if marks, most := x.Marks(), int(records*size/wal.RecordStride+1); marks > most {
		t.Errorf("it has %d marks, want at most %d", marks, most)
	}
}

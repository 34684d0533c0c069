package wal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// indexModel is an index, and the plain list of places that it stands for.
type indexModel struct {
	r     *rand.Rand
	index index
	// places begins with the entry base. The entries before first are dropped, but their records may still begin a span.
	base, first uint64
	places      []place
	newest      *segment
}

func (m *indexModel) next() uint64 { return m.base + uint64(len(m.places)) }

func (m *indexModel) anyEntry() uint64 { return m.first + m.r.Uint64N(m.next()-m.first) }

// write returns the place of a new record.
func (m *indexModel) write(payload int) place {
	if m.newest == nil || m.r.IntN(40) == 0 {
		m.newest = &segment{end: segmentHeader}
	}

	p := place{m.newest, m.newest.end, recordSize(payload)}
	m.newest.end += p.n
	return p
}

func (m *indexModel) add() {
	if m.first == m.next() { // an empty log may go on anywhere
		m.base = m.first + m.r.Uint64N(3)
		m.first, m.places = m.base, nil
	}

	nearStride := recordStride - recordHeader + alignment*(m.r.IntN(3)-1)
	sizes := []int{0, m.r.IntN(100), m.r.IntN(1000), m.r.IntN(1000), m.r.IntN(3 * recordStride), nearStride}
	p := m.write(sizes[m.r.IntN(len(sizes))])
	m.index.add(m.next(), p)
	m.places = append(m.places, p)
}

func (m *indexModel) step() {
	switch n := m.r.IntN(25); {
	case n > 1 || m.first == m.next():
		m.add()
	case n == 0:
		from := m.anyEntry()
		m.write(0) // the record of the cut
		m.index.cut(from)
		m.places = m.places[:from-m.base]
	default:
		m.first = m.anyEntry()
		m.index.dropBefore(m.first)
	}
}

func (m *indexModel) check() error {
	x := &m.index
	if x.isEmpty() != (m.first == m.next()) || x.has(m.first-1) || x.has(m.next()) {
		return fmt.Errorf("it has the entries from %d up to %d, want %d up to %d", x.first, x.next, m.first, m.next())
	}
	if x.isEmpty() {
		return nil
	}

	for entry := m.first; entry < m.next(); entry++ {
		if err := m.checkEntry(entry); err != nil {
			return fmt.Errorf("entry %d: %w", entry, err)
		}
	}

	live, second := m.places[m.first-m.base:], m.next()
	if n := slices.IndexFunc(live, func(p place) bool { return p.s != live[0].s }); n >= 0 {
		second = m.first + uint64(n)
	}
	if x.runs[0].s != live[0].s || x.secondSegment() != second {
		return fmt.Errorf("the second segment begins with entry %d, want %d; or the first one is wrong", x.secondSegment(), second)
	}
	return nil
}

// checkEntry walks through the entry's span, as a read does.
func (m *indexModel) checkEntry(entry uint64) error {
	if !m.index.has(entry) {
		return errors.New("it is missing")
	}

	found := m.index.find(entry)
	if found.first < m.base || found.first > entry {
		return fmt.Errorf("its span %+v begins with another entry", found)
	}
	at := found.at
	for _, p := range m.places[found.first-m.base : entry-m.base+1] {
		if p.s != found.s || p.at != at {
			return fmt.Errorf("its span %+v lacks the record %+v", found, p)
		}
		at += p.n
	}

	isAlone := found.first == entry && found.end == at
	if found.end < at || !isAlone && found.end-found.at >= 2*m.index.stride {
		return fmt.Errorf("its span is %+v, and its record ends at %d", found, at)
	}
	return nil
}

func TestIndexAgreesWithAList(t *testing.T) {
	for _, stride := range []int64{0, recordStride} {
		for seed := range uint64(tier.Seeds(100, 100, 10_000)) {
			m := &indexModel{r: rand.New(rand.NewPCG(seed, 0)), index: index{stride: stride}, base: 1, first: 1}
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
	x, s, size := index{stride: recordStride}, &segment{}, recordSize(16)
	const records = 10_000
	for n := range int64(records) {
		x.add(uint64(n+1), place{s, segmentHeader + n*size, size})
	}

	if marks, most := len(x.runs[0].marks), int(records*size/recordStride+1); len(x.runs) != 1 || marks > most {
		t.Errorf("it has %d runs and %d marks, want 1 and at most %d", len(x.runs), marks, most)
	}
}

package history

import (
	"encoding/binary"
	"math"
	"slices"
)

// cell is one step of a series. The zero cell is a gap.
type cell struct {
	// samples counts what was measured; it is 0 for a cell from a file.
	samples uint64
	// importedAt is when the cell was imported, in milliseconds of Unix time.
	importedAt uint64
	// peak is 0 where it would equal total.
	total, mean, peak float32
}

func (c cell) isKnown() bool { return c.samples != 0 || c.importedAt != 0 }

func (c cell) highest() float64 { return float64(max(c.total, c.peak)) }

// words returns the fields in the order in which they decide between two cells.
func (c cell) words() [5]uint64 {
	bits := func(v float32) uint64 { return uint64(math.Float32bits(v)) }
	return [5]uint64{c.samples, c.importedAt, bits(c.total), bits(c.mean), bits(c.peak)}
}

// beats reports whether c replaces another cell of the same step. The order is
// total, so nodes end with the same cell however often and in whatever order they merge.
func (c cell) beats(other cell) bool {
	a, b := c.words(), other.words()
	return slices.Compare(a[:], b[:]) > 0
}

// sum adds samples up to a cell.
type sum struct {
	samples           uint64
	total, mean, peak float64
}

func (s *sum) add(samples uint64, total, mean, peak float64) {
	s.samples += samples
	s.total += float64(samples) * total
	s.mean += float64(samples) * mean
	s.peak = max(s.peak, peak)
}

func (s *sum) cell() cell {
	if s.samples == 0 {
		return cell{}
	}
	n := float64(s.samples)
	c := cell{samples: s.samples, total: float32(s.total / n), mean: float32(s.mean / n)}
	if float32(s.peak) > c.total {
		c.peak = float32(s.peak)
	}
	return c
}

const blockCells = 60

// block is the cells of one series in one period.
type block [blockCells]cell

// merge takes the better cells of another block. It returns the first that has changed, or -1.
func (b *block) merge(other *block) int {
	first := -1
	for k := blockCells - 1; k >= 0; k-- {
		if other[k].beats(b[k]) {
			b[k], first = other[k], k
		}
	}
	return first
}

// coarsen returns what the block of a period adds to a tier with longer steps.
func (b *block) coarsen(from period, to tier) (period, *block) {
	p, at := to.locate(from.Start)
	var out block
	var s sum
	per := int(to.step() / from.Tier.step())
	for k, c := range b {
		s.add(c.samples, float64(c.total), float64(c.mean), c.highest())
		if (k+1)%per == 0 {
			out[at+k/per], s = s.cell(), sum{}
		}
	}
	return p, &out
}

// encode writes for each cell a mask of the words that differ from the cell before, and their XOR.
func (b *block) encode() []byte {
	out := make([]byte, 0, 4*blockCells)
	var last [5]uint64
	for _, c := range b {
		mask := len(out)
		out = append(out, 0)
		for k, word := range c.words() {
			if word != last[k] {
				out[mask] |= 1 << k
				out, last[k] = binary.AppendUvarint(out, word^last[k]), word
			}
		}
	}
	return out
}

// decode reads what encode wrote. It reports false for other bytes; none are an empty block.
func (b *block) decode(data []byte) bool {
	*b = block{}
	var last [5]uint64
	float := func(k int) float32 { return math.Float32frombits(uint32(last[k])) }
	for c := 0; c < blockCells && len(data) > 0; c++ {
		mask := data[0]
		data = data[1:]
		for k := range last {
			if mask&(1<<k) != 0 {
				difference, n := binary.Uvarint(data)
				if n <= 0 {
					return false
				}
				last[k], data = last[k]^difference, data[n:]
			}
		}
		b[c] = cell{last[0], last[1], float(2), float(3), float(4)}
	}
	return len(data) == 0
}

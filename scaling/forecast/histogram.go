package forecast

import "math"

const (
	binShift = 52 - 3           // eight bins for each power of two
	binBias  = (1023 - 14) << 3 // from 2^-14
	sideBins = 36 << 3          // to 2^22, for each sign
)

// histogram counts errors in bins of about 9 % width, whatever the metric's unit.
type histogram struct {
	counts [2*sideBins + 1]int16
	total  int16
}

// add counts an error, rounded up to a bin's edge, n times.
func (h *histogram) add(err float64, n int16) {
	bin := int(math.Float64bits(math.Abs(err))>>binShift) - binBias
	if err > 0 {
		bin = min(max(bin+1, 0), sideBins)
	} else {
		bin = -min(max(bin, 0), sideBins)
	}
	h.counts[sideBins+bin] += n
	h.total += n
}

// edge returns the largest error that the bin with an index holds.
func edge(index int) float64 {
	bin := index - sideBins
	if bin == 0 {
		return 0
	}
	return math.Copysign(math.Float64frombits(uint64(max(bin, -bin)+binBias)<<binShift), float64(bin))
}

// margin returns the least value that at most the share above of the errors exceed.
func (h *histogram) margin(above float64) float64 {
	allowed := int(above * float64(h.total))
	for i := len(h.counts) - 1; i > 0; i-- {
		if allowed -= int(h.counts[i]); allowed < 0 {
			return edge(i)
		}
	}
	return edge(0)
}

// loss returns the pinball loss of a margin: waste and shortfall, weighed as the promise weighs them.
func (h *histogram) loss(margin, above float64) (sum float64) {
	for i, n := range &h.counts {
		if n != 0 {
			short := edge(i) - margin
			// The conversion forbids a fused multiply-add, which only some processors have.
			sum += float64(float64(n) * max((1-above)*short, -above*short))
		}
	}
	return sum
}

package forecast

import "math"

// root is the square root of a load as a 16-bit float, good to 0.1 %; 0 means
// missing. The scatter of arrivals grows with the root of their number, so
// errors between roots are alike by day and by night.
type root uint16

const (
	rootShift = 52 - 10           // keeps 10 bits of a float64's fraction
	rootBias  = (1023 - 32) << 10 // and the exponents from -32 to 31
	zeroLoad  = root(1)
)

func rootOf(load float64) root {
	bits := int64(math.Float64bits(math.Sqrt(math.Abs(load)))>>rootShift) - rootBias
	return root(min(max(bits, int64(zeroLoad)), math.MaxUint16))
}

func (r root) value() float64 {
	if r == zeroLoad {
		return 0
	}
	return math.Float64frombits((uint64(r) + rootBias) << rootShift)
}

// sample is the load of one minute.
type sample struct{ mean, peak root }

func (s sample) missing() bool { return s.mean == 0 }

// series is a ring of the newest minutes.
type series struct {
	ring   [kept]sample
	newest int64
}

func (s *series) add(minute int64, mean, peak float64) {
	for gap := max(s.newest+1, minute-kept); gap < minute; gap++ {
		s.ring[gap%kept] = sample{}
	}
	s.ring[minute%kept], s.newest = sample{rootOf(mean), rootOf(peak)}, minute
}

func (s *series) at(minute int64) sample {
	if minute < 0 {
		return sample{}
	}
	return s.ring[minute%kept]
}

// peakAfter returns the highest root of the n minutes after a minute, if any is known.
func (s *series) peakAfter(minute, n int64) (float64, bool) {
	var peak root
	for i := range n {
		peak = max(peak, s.at(minute+1+i).peak)
	}
	return peak.value(), peak != 0
}

// meanPeak averages the peaks of a known minute and of n-1 earlier ones, stride apart.
func (s *series) meanPeak(minute, n, stride int64) float64 {
	var sum, known float64
	for i := range n {
		if x := s.at(minute - i*stride); !x.missing() {
			sum += x.peak.value()
			known++
		}
	}
	return sum / known
}

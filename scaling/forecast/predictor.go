package forecast

import "slices"

// predictor is one way to guess the peak of the next minutes.
type predictor int

const (
	usual      predictor = iota // load returns to the mean of the last day
	lastMinute                  // load stays as it is
	tenMinutes                  // load returns to its recent mean
	sameMinute                  // load changes as it did in the last hours
	sameTime                    // load changes as it did on the last days
	sameDay                     // load changes as it did a week ago
	predictors
)

// predict returns the root of the peak of the n minutes after a known minute.
func (p predictor) predict(s *series, minute, n int64) float64 {
	switch p {
	case usual:
		return s.meanPeak(minute, 16, 89)
	case tenMinutes:
		return s.meanPeak(minute, 10, 1)
	case sameMinute:
		return seasonal(s, minute, n, hour, 5)
	case sameTime:
		return seasonal(s, minute, n, day, 7)
	case sameDay:
		return seasonal(s, minute, n, week, 1)
	default:
		return s.at(minute).peak.value()
	}
}

// seasonal adds to a minute's load the median rise that followed the same
// minute of earlier periods. The median ignores an event that happened once.
func seasonal(s *series, minute, n, period, periods int64) float64 {
	rises := make([]float64, 0, 7)
	for then := minute - period; then >= minute-periods*period; then -= period {
		if peak, ok := s.peakAfter(then, n); ok && !s.at(then).missing() {
			rises = append(rises, peak-s.at(then).mean.value())
		}
	}
	if len(rises) == 0 {
		return s.at(minute).peak.value()
	}
	slices.Sort(rises)
	return s.at(minute).mean.value() + rises[len(rises)/2]
}

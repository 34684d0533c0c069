package policy

import (
	"math"

	"github.com/pacelinehq/paceline/fsm"
)

// Lengths of time, in evaluations.
const (
	levelSpan = 3  // a level is the mean of so many totals
	swingSpan = 12 // a minute, at the default interval
	riseLag   = 4  // a rise is noticed and acted on so much later
	maxAhead  = 40 // a rise says nothing about a later time
)

// maxTotal keeps sums of totals finite.
const maxTotal = 1e30

// recent holds the totals of a metric without gaps, the newest first.
type recent [fsm.RecentSamples]float64

// recentOf bridges missing totals with straight lines. The oldest total stands for the time before it.
func recentOf(totals []float64) (r recent) {
	known := 0
	for age := range min(len(totals), len(r)) {
		if total := totals[len(totals)-1-age]; total != fsm.NoSample {
			r[age] = min(total, maxTotal)
			for gap := known + 1; gap < age; gap++ {
				r[gap] = r[known] + (r[age]-r[known])*float64(gap-known)/float64(age-known)
			}
			known = age
		}
	}
	for age := known + 1; age < len(r); age++ {
		r[age] = r[known]
	}
	return r
}

// level returns the smoothed load of some evaluations ago.
func (r *recent) level(age int) (mean float64) {
	for _, total := range r[age : age+levelSpan] {
		mean += total
	}
	return mean / levelSpan
}

// swing returns by how much the load has changed within the last minute.
// It is at most ten times the lower load and one instance's, or an outlier would be remembered for days.
func (r *recent) swing(capacity float64) float64 {
	now, then := r.level(0), r.level(swingSpan)
	return min(math.Abs(now-then), 10*(min(now, then)+capacity))
}

// rise returns how much the load will gain within some evaluations if it keeps climbing.
// It takes the smaller of the last two gains, less the noise, so a jump or a blip counts little.
func (r *recent) rise(ahead float64) float64 {
	middle := r.level(levelSpan)
	gain := min(r.level(0)-middle, middle-r.level(2*levelSpan))
	if gain <= 0 {
		return 0
	}
	return max(0, gain-noiseShare*r.noise()) / levelSpan * min(ahead+riseLag, maxAhead)
}

// gained returns by how much the load exceeds its lowest recent level.
func (r *recent) gained() float64 {
	lowest := r.level(0)
	for age := range len(r) - levelSpan + 1 {
		lowest = min(lowest, r.level(age))
	}
	return r.level(0) - lowest
}

// noise returns the mean second difference of the totals, which is 0 for a straight line.
func (r *recent) noise() (mean float64) {
	for age := range len(r) - 2 {
		mean += math.Abs(r[age] - 2*r[age+1] + r[age+2])
	}
	return mean / float64(len(r)-2)
}

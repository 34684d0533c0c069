package canary

import "math"

const (
	// tolerance is how many times the baseline's rate of bad answers a canary may have.
	tolerance = 1.25
	// grossHarm is the difference of rates that a sound canary must rule out; it is safely below one in five.
	grossHarm = 0.15
)

// fraction counts the bad ones among some requests.
type fraction struct{ bad, all float64 }

func (f fraction) rate() float64 {
	if f.all <= 0 {
		return 0
	}
	return f.bad / f.all
}

func (f fraction) without(o fraction) fraction { return fraction{f.bad - o.bad, f.all - o.all} }

// noise is the variance of the rate if requests are independent (Agresti and Coull).
func (f fraction) noise() float64 {
	p := (f.bad + 2) / (f.all + 4)
	return p * (1 - p) / (f.all + 4)
}

// sample is one side without its worst cohort.
type sample struct {
	fraction
	worst fraction
	// cohorts is the number of cohorts with requests, the worst included.
	cohorts int
	// variance is how much the rate depends on which sessions the side happened to get (a jackknife over cohorts).
	variance float64
}

// newSample leaves out the cohort whose absence lowers the rate most.
func newSample(cohorts *[Cohorts]fraction) sample {
	var total fraction
	for _, c := range cohorts {
		total = fraction{total.bad + c.bad, total.all + c.all}
	}
	var s sample
	worst, lowest := 0, math.Inf(1)
	for k, c := range cohorts {
		if c.all == 0 {
			continue
		}
		s.cohorts++
		if rate := total.without(c).rate(); rate < lowest {
			worst, lowest = k, rate
		}
	}
	s.fraction, s.worst = total.without(cohorts[worst]), cohorts[worst]
	for k, c := range cohorts {
		if k != worst && c.all > 0 {
			d := s.without(c).rate() - lowest
			s.variance += d * d
		}
	}
	return s
}

// comparison holds both sides' counts of one kind of bad answer.
type comparison struct{ canary, baseline sample }

func (c comparison) cohorts() int { return min(c.canary.cohorts, c.baseline.cohorts) }

// provesHarm reports whether neither the luck of requests nor the luck of sessions explains the canary's higher rate.
func (c comparison) provesHarm(margin, odds float64) bool {
	return c.cohorts() >= minCohorts && c.exceeds(margin, c.deviations()) && c.odds() >= odds
}

// deviations is close to Student's t at 99.9 %, with the cohorts of both sides as observations.
func (c comparison) deviations() float64 { return 3 + 6/float64(c.cohorts()-2) }

// leansToHarm reports whether the counts favour harm enough to wait for more of them.
func (c comparison) leansToHarm(margin float64) bool { return c.exceeds(margin, 1.3) && c.odds() >= 2 }

// mayHideHarm reports whether the counts are still compatible with grossHarm.
func (c comparison) mayHideHarm() bool {
	return c.canary.rate()-c.baseline.rate()+3*math.Sqrt(c.canary.noise()+c.baseline.noise()) > grossHarm
}

// exceeds reports whether the canary's rate is higher by the margin, and by so many standard deviations between sessions.
func (c comparison) exceeds(margin, deviations float64) bool {
	return c.canary.rate()-c.baseline.rate() > max(margin, deviations*math.Sqrt(c.canary.variance+c.baseline.variance))
}

// odds is the evidence that the canary's rate is beyond the tolerance: a mixture of likelihood ratios.
// Within the tolerance, a bad answer is the canary's with a chance of at most q, however the rate of both sides
// moves. The chance that the odds ever reach x is then at most 1/x (Ville's inequality).
func (c comparison) odds() float64 {
	if c.canary.all <= 0 || c.baseline.all <= 0 {
		return 0
	}
	q := tolerance * c.canary.all / (tolerance*c.canary.all + c.baseline.all)
	factors := [...]float64{1.25, 3, 10, 100}
	var sum float64
	for _, f := range factors {
		sum += math.Exp(c.canary.bad*math.Log(f) - (c.canary.bad+c.baseline.bad)*math.Log(1-q+q*f))
	}
	return sum / float64(len(factors))
}

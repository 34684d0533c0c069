package measure

import "time"

// BucketOf is bucketOf.
var BucketOf = bucketOf

// Estimator is the estimate of an instance's queue.
type Estimator struct {
	b     Backlog
	total Reading
}

// Answered notes an answer.
func (b *Estimator) Answered(took time.Duration, alone bool) {
	b.total = Reading{b.total.Requests + 1, b.total.Latency + uint64(took)}
	b.b.Answered(took, alone)
}

// Waiting judges as one of three proxies, and returns the estimate.
func (b *Estimator) Waiting(now time.Duration, pending int) float64 {
	b.b.Judge(now, b.total, pending, 3)
	return b.b.Waiting(pending)
}

// LatestRates returns the rate that a look for bursts finds after each second, with so many arrivals in each.
func LatestRates(counts ...uint64) (rates []float64) {
	var a Arrivals
	for k, n := range counts {
		if k%2 == 0 {
			a.Mark(time.Duration(k) * time.Second)
		}
		a.Add(n)
		rates = append(rates, a.LatestRate(time.Duration(k+1)*time.Second))
	}
	return rates
}

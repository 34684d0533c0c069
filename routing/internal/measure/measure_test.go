package measure_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/measure"
)

// Each duration lies in its bucket, which is at most an eighth wide.
func TestHistogramBuckets(t *testing.T) {
	low := time.Duration(0)
	for k := range measure.NumBuckets - 1 {
		high := measure.UpperBound(k)
		if high <= low || k >= 8 && high-low > low/8 {
			t.Fatalf("bucket %d is from %v to %v", k, low, high)
		}
		if measure.BucketOf(low) != k || measure.BucketOf(high-1) != k {
			t.Fatalf("bucket %d has not %v and %v", k, low, high-1)
		}
		low = high
	}
	if measure.BucketOf(100*time.Hour) != measure.NumBuckets-1 || measure.BucketOf(-1) != 0 {
		t.Error("what is too large or small has no bucket")
	}
}

func TestLatestRateIsThatOfTheLastSecond(t *testing.T) {
	counts := []uint64{10, 10, 10, 500, 0, 7}
	if got := measure.LatestRates(counts...); !slices.Equal(got, []float64{10, 10, 10, 500, 0, 7}) {
		t.Errorf("%v arrivals give the rates %v", counts, got)
	}
}

// workload is a model of the requests to one instance. Times are in seconds.
type workload struct {
	name string
	// rate is that of random arrivals. Clients send a request when their last one is answered.
	rate    float64
	clients int
	// workers take requests in turn; 0 for as many as come.
	workers int
	work    func(r *rand.Rand, k int) float64
}

// play returns the mean of the estimates over two minutes, and of the requests that really wait.
func (w workload) play(r *rand.Rand) (estimated, waiting float64) {
	type request struct {
		came, begun, done float64
		alone             bool
	}
	var (
		b       measure.Estimator
		pending []request // by their ends
		sent    int
	)
	free := make([]float64, w.workers)
	send := func(now float64) {
		q := request{now, now, now + w.work(r, sent), len(pending) == 0}
		if sent++; w.workers > 0 {
			k := slices.Index(free, slices.Min(free))
			q.begun = max(now, free[k])
			q.done += q.begun - now
			free[k] = q.done
		}
		k := len(pending)
		for k > 0 && pending[k-1].done > q.done {
			k--
		}
		pending = slices.Insert(pending, k, q)
	}
	for range w.clients {
		send(0)
	}
	for arrival, sample := 1/w.rate, 2.0; sample <= 124; {
		switch {
		case len(pending) > 0 && pending[0].done < min(arrival, sample):
			q := pending[0]
			b.Answered(time.Duration((q.done-q.came)*1e9), q.alone)
			if pending = pending[1:]; w.clients > 0 {
				send(q.done)
			}
		case arrival < sample:
			send(arrival)
			arrival += r.ExpFloat64() / w.rate
		case sample <= 4: // the first seconds of many long polls look like a flood
			b.Waiting(time.Duration(sample*1e9), len(pending))
			sample += 2
		default:
			estimated += b.Waiting(time.Duration(sample*1e9), len(pending)) / 60
			for _, q := range pending {
				if q.begun > sample {
					waiting += 1.0 / 60
				}
			}
			sample += 2
		}
	}
	return estimated, waiting
}

func TestWaitingInsideAnInstance(t *testing.T) {
	about := func(mean float64) func(*rand.Rand, int) float64 {
		return func(r *rand.Rand, _ int) float64 { return mean * (0.5 + r.Float64()) }
	}
	mixed := func(share, fast, slow float64) func(*rand.Rand, int) float64 { // the first is fast, which misleads most
		return func(r *rand.Rand, k int) float64 {
			if k == 0 || r.Float64() < share {
				return fast
			}
			return slow
		}
	}
	scattered := func(r *rand.Rand, _ int) float64 { return 0.05 * r.ExpFloat64() }
	for _, w := range []workload{
		{name: "healthy", rate: 100, workers: 16, work: about(0.05)},
		{name: "fast and slow", rate: 100, work: mixed(0.8, 0.002, 2)},
		{name: "few, fast and slow", rate: 3, work: mixed(0.5, 0.002, 2)},
		{name: "rarely fast", rate: 100, work: func(r *rand.Rand, k int) float64 { return mixed(0.002, 0.005, 0.2)(r, k+1) }},
		{name: "a long tail", rate: 50, work: func(r *rand.Rand, _ int) float64 { return 0.1 * math.Exp(1.5*r.NormFloat64()) }},
		{name: "long polls among others", rate: 50, work: mixed(0.7, 0.01, 30)},
		{name: "only long polls", rate: 20, work: mixed(0, 0.002, 30)},
		{name: "long polls that events end", clients: 500, work: func(r *rand.Rand, _ int) float64 { return min(30, 20*r.ExpFloat64()) }},
		{name: "patient clients", clients: 20, work: about(0.1)},
		{name: "overloaded from the start", rate: 100, workers: 4, work: about(0.05)},
		{name: "overloaded, uneven work", rate: 100, workers: 4, work: scattered},
		{name: "overloaded by patient clients", clients: 40, workers: 4, work: about(0.05)},
		{name: "overloaded by patient clients, uneven work", clients: 60, workers: 4, work: scattered},
		{name: "one worker", clients: 10, workers: 1, work: about(0.02)},
	} {
		for seed := range uint64(10) {
			if got, want := w.play(rand.New(rand.NewPCG(seed, 1))); math.Abs(got-want) > 0.5+0.3*want {
				t.Errorf("%s, seed %d: %.1f are estimated to wait, %.1f do", w.name, seed, got, want)
			}
		}
	}
}

package measure

import (
	"math"
	"time"
)

// usageSpan is how far back a [Usage] mostly reaches.
const usageSpan = 10 * time.Second

// Usage is an instance's recent work. Older responses count exponentially less.
type Usage struct {
	// Responses is the number of responses in about the last 10 s.
	Responses float64
	// Concurrency is the mean number of those requests that were in flight at a time.
	Concurrency float64
}

// Add includes the responses between two readings, which are a span apart.
func (u *Usage) Add(from, to Reading, span time.Duration) {
	kept := math.Exp(-span.Seconds() / usageSpan.Seconds())
	u.Responses = kept*u.Responses + float64(to.Requests-from.Requests)
	u.Concurrency = kept*u.Concurrency + float64(to.Latency-from.Latency)/float64(usageSpan)
}

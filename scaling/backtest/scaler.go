package backtest

import "time"

// Scaler sets the size of the simulated group. It holds no state, so runs may
// share it. The zero value is not usable.
type Scaler struct {
	every int // seconds between decisions
	// start begins a run. It may set the group's first size.
	start func(g *group) (decide func() int)
}

// Recorded returns a scaler that repeats desired sizes, which are step apart
// from the start of the load. The last size holds to the end.
func Recorded(step time.Duration, sizes []int) Scaler {
	every := max(seconds(step), 1)
	return Scaler{every, func(g *group) func() int {
		decide := func() int {
			if i := g.now / every; i < len(sizes) {
				return sizes[i]
			}
			return g.size
		}
		g.size = decide()
		return decide
	}}
}

// Foresight returns a scaler that knows the load to come, and launches each
// instance exactly one start-up time before [Model.Need] calls for it.
func Foresight() Scaler {
	return Scaler{1, func(g *group) func() int {
		needs, next := window{length: seconds(g.Startup) + 1}, 0
		future, changes := g.Model, g.changes
		return func() int {
			if length := seconds(g.Startup) + 1; length != needs.length {
				needs, next = window{length: length}, min(g.now, len(g.load.PerSecond)-1)
				future, changes = g.Model, g.changes
			}
			for ; next < min(g.now+needs.length, len(g.load.PerSecond)); next++ {
				for len(changes) > 0 && seconds(changes[0].At) <= next {
					future, changes = changes[0].apply(future), changes[1:]
				}
				needs.add(next, future.Need(float64(g.load.PerSecond[next])))
			}
			return needs.largest()
		}
	}}
}

// window gives the largest size of the last seconds.
type window struct {
	length int
	sizes  []batch // in descending order
}

func (w *window) add(now, size int) {
	for len(w.sizes) > 0 && w.sizes[len(w.sizes)-1].count <= size {
		w.sizes = w.sizes[:len(w.sizes)-1]
	}
	w.sizes = append(w.sizes, batch{size, now + w.length})
	for w.sizes[0].until <= now {
		w.sizes = w.sizes[1:]
	}
}

func (w *window) largest() int { return w.sizes[0].count }

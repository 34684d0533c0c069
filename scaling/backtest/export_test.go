package backtest

import "time"

// Within returns a scaler that launches only the instances for which there are nodes. Every second, place gets the
// size that s wants, and returns how many instances have a node.
func (s Scaler) Within(place func(now time.Time, desired int) int) Scaler {
	return Scaler{1, func(g *group) func() int {
		decide, desired := s.start(g), -1
		return func() int {
			placed := g.size
			if desired < 0 {
				desired = placed
			}

			if g.now%s.every == 0 {
				g.size = desired
				desired = min(max(decide(), g.MinSize), g.MaxSize)
				g.size = placed
			}
			return place(g.load.timeOf(g.now), desired)
		}
	}}
}

package backtest

import (
	"context"
	"fmt"
)

// Run plays the load against the model, one second at a time, while the scaler sets the size.
// The changes alter the model meanwhile, and may be in any order.
func Run(ctx context.Context, m Model, load Load, scaler Scaler, changes ...Change) (Result, error) {
	changes, err := checkedChanges(m, changes)
	if err != nil {
		return Result{}, err
	}
	if seconds(m.Warmup) >= len(load.PerSecond) {
		return Result{}, fmt.Errorf("the load lasts %ds, no longer than the warm-up of %s; shorten the warm-up", len(load.PerSecond), m.Warmup)
	}
	clamp := func(size int) int { return min(max(size, m.MinSize), m.MaxSize) }
	g := &group{Model: m, load: load, changes: changes, size: ceil(float64(load.PerSecond[0]) / (0.7 * m.Capacity))}
	g.advance()
	decide := scaler.start(g)
	g.size = clamp(g.size)
	g.serving, g.paid = g.size, g.size
	score, due := newScore(g), scaler.every
	for _, arrived := range load.PerSecond {
		if g.now%4096 == 0 && ctx.Err() != nil {
			return Result{}, ctx.Err()
		}
		g.advance()
		score.addSecond(float64(arrived), g.serve(float64(arrived)))
		size := g.size
		if g.now == due {
			size, due = clamp(decide()), due+scaler.every
		}
		if size == 0 && arrived > 0 { // a request wakes an empty group
			size = 1
		}
		if size != g.size {
			score.addChange(size > g.size)
			g.resize(size)
		}
	}
	return score.result(), nil
}

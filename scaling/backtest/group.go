package backtest

import (
	"math"
	"slices"
)

// group is the state of the simulated group, which scalers observe.
type group struct {
	Model
	load    Load
	changes []Change // those still to come, the next first

	now      int     // seconds played
	size     int     // serving and starting instances
	serving  int     // instances that take requests
	starting []batch // the first to serve first
	draining []batch // oldest first
	paid     int     // size and the draining instances
	waiting  float64 // requests in the queue

	arrivals, concurrency, cpu, ready, completed, dropped meter
}

// batch is a number of instances that finish starting or draining in the same second.
type batch struct{ count, until int }

// advance applies the changes, and ends the starts and drains, that are due.
func (g *group) advance() {
	for len(g.changes) > 0 && seconds(g.changes[0].At) <= g.now {
		g.Model = g.changes[0].apply(g.Model)
		g.changes = g.changes[1:]
	}
	for len(g.starting) > 0 && g.starting[0].until <= g.now {
		g.serving += g.starting[0].count
		g.starting = g.starting[1:]
	}
	for len(g.draining) > 0 && g.draining[0].until <= g.now {
		g.paid -= g.draining[0].count
		g.draining = g.draining[1:]
	}
}

// serve plays one second and returns how many requests were late or dropped.
func (g *group) serve(arrived float64) (violated float64) {
	each := g.Capacity * g.TrueShare
	capacity, before := float64(g.serving)*each, g.waiting
	if g.MaxThroughput > 0 {
		capacity = min(capacity, g.MaxThroughput)
	}
	served, dropped := before+arrived, 0.0
	g.waiting = 0
	if left := served - capacity; left > 0 {
		served, g.waiting = capacity, min(left, capacity*g.Timeout.Seconds())
		dropped = left - g.waiting
	}
	queue := (before + g.waiting) / 2

	g.now++
	g.arrivals.add(g.now, arrived)
	g.concurrency.add(g.now, served*float64(g.ServiceTime)*1e-9+queue)
	g.cpu.add(g.now, served/(float64(max(g.serving, 1))*each))
	g.completed.add(g.now, served)
	g.dropped.add(g.now, dropped)
	g.ready.add(g.now, float64(g.serving))
	if g.serving == 0 || g.isLate(arrived/capacity, queue/capacity) {
		return arrived
	}
	return dropped
}

// isLate reports whether answers miss the objective, given the utilisation and
// the seconds of backlog. Sakasegawa's formula gives the wait for a free worker.
func (g *group) isLate(busy, backlog float64) bool {
	slack := float64(g.Objective-g.ServiceTime)*1e-9 - backlog
	if busy >= 1 {
		if g.waiting > 1e-9 {
			return slack < 0
		}
		busy = 0.9999
	}
	service := float64(g.ServiceTime) * 1e-9
	workers := float64(g.serving) * max(1, g.Capacity*service)
	longest := service / (workers * (1 - busy))
	return longest > slack && longest*math.Pow(busy, math.Sqrt(2*(workers+1))-1) > slack
}

// resize launches instances or removes them, the newest first.
func (g *group) resize(size int) {
	surplus := g.size - size
	g.size = size
	g.paid -= surplus
	if surplus < 0 {
		g.starting = append(g.starting, batch{-surplus, g.now + seconds(g.Startup)})
		slices.SortStableFunc(g.starting, func(a, b batch) int { return a.until - b.until }) // the start-up time may have fallen
	}
	for surplus > 0 && len(g.starting) > 0 {
		newest := &g.starting[len(g.starting)-1]
		n := min(surplus, newest.count)
		surplus -= n
		if newest.count -= n; newest.count == 0 {
			g.starting = g.starting[:len(g.starting)-1]
		}
	}
	if surplus > 0 {
		g.serving -= surplus
		g.paid += surplus
		g.draining = append(g.draining, batch{surplus, g.now + seconds(g.Drain)})
	}
}

// meter is a ring of running sums, which gives means within the last minute.
type meter [64]float64

func (m *meter) add(now int, v float64) { m[now&63] = m[(now-1)&63] + v }

// mean returns the mean of the n seconds before the second end, which is above 0.
func (m *meter) mean(end, n int) float64 {
	n = min(n, end)
	return (m[end&63] - m[(end-n)&63]) / float64(n)
}

package backtest

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// PeerTarget is the utilisation at which peers are usually compared.
const PeerTarget = 0.7

// peers holds models of other autoscalers with their default settings.
var peers = map[string]struct {
	every int
	start func(g *group, target float64) func() int
}{
	"aws":     {60, awsOnRequests},
	"aws-cpu": {60, awsOnCPU},
	"gcp":     {60, gcp},
	"hpa":     {15, hpaOnRequests},
	"hpa-cpu": {15, hpaOnCPU},
	"knative": {2, knative},
	"nomad":   {10, nomad},
}

// Peers returns the names that [Peer] accepts, sorted.
func Peers() []string { return slices.Sorted(maps.Keys(peers)) }

// Peer returns a model of another autoscaler that aims at a utilisation, such as [PeerTarget].
func Peer(name string, target float64) (Scaler, error) {
	p, ok := peers[name]
	if !ok {
		return Scaler{}, fmt.Errorf("unknown autoscaler model %q; use one of %s", name, strings.Join(Peers(), ", "))
	}
	if !(target > 0 && target <= 1) {
		return Scaler{}, fmt.Errorf("the target of %s is %v; it must be above 0 and at most 1", name, target)
	}
	return Scaler{p.every, func(g *group) func() int { return p.start(g, target) }}, nil
}

func awsOnRequests(g *group, target float64) func() int {
	return aws(g, func() float64 {
		return g.arrivals.mean(g.now, 60) / (max(g.ready.mean(g.now, 60), 1) * g.Capacity * target)
	})
}

func awsOnCPU(g *group, target float64) func() int {
	return aws(g, func() float64 { return g.cpu.mean(g.now, 60) / target })
}

// aws models EC2 target tracking: it grows after 3 minutes above the target,
// and shrinks after 15 minutes below 90 % of it.
func aws(g *group, ratioToTarget func() float64) func() int {
	var lastNotHigh, lastNotLow, warmAt int
	return func() int {
		ratio := ratioToTarget()
		if ratio <= 1 {
			lastNotHigh = g.now
		}
		if ratio >= 0.9 {
			lastNotLow = g.now
		}
		size := ceil(float64(g.serving) * ratio)
		switch {
		case size > g.size && g.now-lastNotHigh >= 3*60 && g.now >= warmAt:
			warmAt = g.now + seconds(g.Startup) + 60
		case size < g.size && g.now-lastNotLow >= 15*60 && g.serving == g.size:
			lastNotLow = g.now
		default:
			return g.size
		}
		return size
	}
}

// gcp models a managed instance group on CPU: the largest need of 10 minutes.
func gcp(g *group, target float64) func() int {
	needs := window{length: 600}
	return func() int {
		needs.add(g.now, ceil(g.cpu.mean(g.now, 60)*g.ready.mean(g.now, 60)/target))
		return needs.largest()
	}
}

// hpaOnRequests also models KEDA, which drives an HPA with an external metric.
func hpaOnRequests(g *group, target float64) func() int {
	return hpa(g, func(scraped int) int {
		need := g.arrivals.mean(scraped, 15) / (g.Capacity * target)
		if isTolerated(need / float64(g.size)) {
			return g.size
		}
		return ceil(need)
	})
}

func hpaOnCPU(g *group, target float64) func() int {
	return hpa(g, func(scraped int) int {
		ratio := g.cpu.mean(scraped, 15) / target
		need := ratio * float64(g.serving)
		if ratio > 1 { // starting pods count as idle
			ratio = max(1, need/float64(g.size))
		}
		if isTolerated(ratio) {
			return g.size
		}
		return ceil(need)
	})
}

func isTolerated(ratio float64) bool { return math.Abs(1-ratio) <= 0.1 }

// hpa models Kubernetes' autoscaler: its metrics are 15 s old, it at most
// doubles or adds 4, and it shrinks to the largest need of 5 minutes.
func hpa(g *group, needAt func(scraped int) int) func() int {
	needs := window{length: 300}
	return func() int {
		if g.now <= 15 {
			return g.size
		}
		need := needAt(g.now - 15)
		needs.add(g.now, need)
		if need < g.size {
			return min(needs.largest(), g.size)
		}
		return min(need, max(g.size+4, 2*g.size))
	}
}

// knative models the KPA on concurrency. It follows the mean of 60 s; when the
// mean of 6 s calls for twice the size, it panics and only grows for a minute.
func knative(g *group, target float64) func() int {
	each := target * g.Capacity * g.ServiceTime.Seconds()
	var panicUntil, panicSize int
	return func() int {
		ready := max(g.serving, 1)
		needOver := func(n int) int { return min(max(ceil(g.concurrency.mean(g.now, n)/each), ready/2), 1000*ready) }
		stable, burst := needOver(60), needOver(6)
		if burst >= 2*ready {
			panicUntil = g.now + 60
		}
		if g.now > panicUntil {
			panicSize = 0
			return stable
		}
		panicSize = max(panicSize, stable, burst)
		return panicSize
	}
}

// nomad models nomad-autoscaler's target-value on requests: 5 minutes of cooldown after each change.
func nomad(g *group, target float64) func() int {
	coolAt := 60
	return func() int {
		need := g.arrivals.mean(g.now, 60) / (g.Capacity * target)
		if g.now < coolAt || math.Abs(need/float64(g.size)-1) <= 0.01 || ceil(need) == g.size {
			return g.size
		}
		coolAt = g.now + 300
		return ceil(need)
	}
}

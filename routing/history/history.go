package history

import (
	"maps"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/routing/proxy"
)

// StepAt is the number of the last step that had ended at a time.
func StepAt(t time.Time) int64 { return t.UnixNano() / int64(Length) }

// EndOf is when a step ended.
func EndOf(step int64) time.Time { return time.Unix(0, step*int64(Length)) }

// Step is what came to the services within one step.
type Step struct {
	Number int64 `json:"n"`
	// Groups has those that were asked for anything.
	Groups map[string]Flow `json:"g,omitempty"`
	// Instances is the same for instances, by id; only the newest steps have it.
	Instances map[string]Flow `json:"i,omitempty"`
	// Healthy counts each group's healthy instances. All nodes know the same, so that
	// it is not sent between them.
	Healthy map[string]int `json:"-"`
}

// History remembers the steps of one node.
type History struct {
	mu     sync.Mutex
	steps  []Step // the oldest first
	flows  int
	before map[key]proxy.Count
}

type key struct{ group, instance string }

// Record ends a step with what the proxy has counted since it began; counts is nil
// without a proxy. A step that the node slept through is left out, and what came in
// it is part of the next.
func (h *History) Record(step int64, counts func(visit func(group, instance string, c proxy.Count)), healthy map[string]int) {
	s := Step{Number: step, Groups: map[string]Flow{}, Instances: map[string]Flow{}, Healthy: healthy}
	h.mu.Lock()
	defer h.mu.Unlock()
	if n := len(h.steps); n > 0 && step < h.steps[n-1].Number {
		h.steps, h.flows = nil, 0 // the clock was set back, and what is remembered has wrong times
	}
	if n := len(h.steps); n > 0 {
		last := &h.steps[n-1]
		if step == last.Number {
			return // the timer was early: the counters wait for the next step
		}
		if maps.Equal(last.Healthy, healthy) {
			s.Healthy = last.Healthy // one map for as long as nothing changes
		}
	}
	now := map[key]proxy.Count{}
	if counts != nil {
		counts(func(group, instance string, c proxy.Count) {
			k := key{group, instance}
			now[k] = c
			f := since(h.before[k], c)
			switch {
			case f.Requests == 0:
			case instance == "":
				s.Groups[group] = f
			default:
				s.Instances[instance] = f
			}
		})
	}
	h.before = now
	h.steps = append(h.steps, s)
	h.flows += len(s.Groups)
	if n := len(h.steps); n > detailed {
		h.steps[n-1-detailed].Instances = nil
	}
	for len(h.steps) > 1 && (h.steps[0].Number <= step-int64(Kept) || h.flows > maxFlows) {
		h.flows -= len(h.steps[0].Groups)
		h.steps = h.steps[1:]
	}
}

// Since returns the steps after one.
func (h *History) Since(step int64) []Step {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, s := range h.steps {
		if s.Number > step {
			return append([]Step(nil), h.steps[i:]...)
		}
	}
	return nil
}

// Sum adds the steps of nodes up that come after one, until the last.
func Sum(nodes map[string][]Step, after, last int64) map[int64]*Step {
	all := map[int64]*Step{}
	for _, steps := range nodes {
		for _, s := range steps {
			if s.Number <= after || s.Number > last {
				continue
			}
			sum := all[s.Number]
			if sum == nil {
				sum = &Step{Number: s.Number, Groups: map[string]Flow{}, Instances: map[string]Flow{}}
				all[s.Number] = sum
			}
			if s.Healthy != nil {
				sum.Healthy = s.Healthy
			}
			addAll(sum.Groups, s.Groups)
			addAll(sum.Instances, s.Instances)
		}
	}
	return all
}

func addAll(sums, more map[string]Flow) {
	for name, f := range more {
		sums[name] = sums[name].Plus(f)
	}
}

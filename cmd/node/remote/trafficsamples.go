package remote

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/elapsed"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/routing/history"
)

// maxParts bounds the instances and stages in a sample, and so the size of a report.
const maxParts = 500

// recentWork is a node's part of the diagnosis's table.
type recentWork struct {
	samples []diagnosis.Sample
	usual   map[string]diagnosis.Usual
}

// Recent returns this node's recent work and its past. The caller must not change them.
func (t *Traffic) Recent() ([]diagnosis.Sample, map[string]diagnosis.Usual) {
	recent := t.recent.Load()
	return recent.samples, recent.usual
}

// recordSample adds the step that has just been recorded to the samples.
func (t *Traffic) recordSample(number int64) {
	steps, samples := t.own.Since(number-1), t.recent.Load().samples
	isRepeated := len(samples) > 0 && stepOf(samples[len(samples)-1]) == number // the timer was early
	if t.proxy == nil || len(steps) == 0 || isRepeated {
		return
	}

	state, sample := t.cluster.State(), SampleOf(steps[0])
	AddUnserved(sample, steps[0], state)
	addDemand(sample, t.proxy)
	sample.Parts = BoundParts(t.takeTimes(sample, steps[0]))
	t.recent.Store(&recentWork{diagnosis.AppendSample(samples, sample), t.past.Observe(sample, state, steps[0].Healthy)})
}

// takeTimes adds the groups' times to a sample, and returns each group's instances and stages.
func (t *Traffic) takeTimes(sample diagnosis.Sample, step history.Step) map[string]map[string]diagnosis.Flow {
	parts := map[string]map[string]diagnosis.Flow{}
	add := func(group, name string, f diagnosis.Flow) {
		if f.Requests == 0 {
			return
		}
		if parts[group] == nil {
			parts[group] = map[string]diagnosis.Flow{}
		}
		parts[group][name] = f
	}

	t.proxy.TakeTimes(func(group, instance string, times elapsed.Times) {
		if instance != "" {
			add(group, instance, diagnosis.Flow{Requests: step.Instances[instance].Requests, Errors: step.Instances[instance].Errors, Times: times})
		} else if f, has := sample.Groups[group]; has {
			f.Times = times
			sample.Groups[group] = f
		}
	})
	if t.turns != nil {
		t.turns.TakePhases(func(group, kind, phase string, times elapsed.Times, failures uint64) {
			add(group, diagnosis.StageRow(group, kind, phase), diagnosis.Flow{Requests: uint64(times.Count) + failures, Errors: failures, Times: times})
		})
	}
	return parts
}

// BoundParts joins the parts of as many whole groups as a sample may have, beginning with those that have the most slow responses.
func BoundParts(byGroup map[string]map[string]diagnosis.Flow) map[string]diagnosis.Flow {
	slow := map[string]float32{}
	for group, parts := range byGroup {
		for _, f := range parts {
			slow[group] += f.Times.Count - f.Times.Quick
		}
	}

	groups := slices.Sorted(maps.Keys(byGroup))
	slices.SortStableFunc(groups, func(a, b string) int { return cmp.Compare(slow[b], slow[a]) })

	kept := map[string]diagnosis.Flow{}
	for _, group := range groups {
		if len(kept)+len(byGroup[group]) <= maxParts {
			maps.Copy(kept, byGroup[group])
		}
	}
	return kept
}

// AddUnserved notes in a sample how many of each group's successful responses came from the proxy itself.
func AddUnserved(sample diagnosis.Sample, step history.Step, s *fsm.State) {
	successes := func(f history.Flow) uint64 { return f.Requests - min(f.Requests, f.Errors) }

	served := map[string]uint64{}
	for id, f := range step.Instances {
		if i, exists := s.Instances.Get(id); exists {
			served[i.Group] += successes(f)
		}
	}

	for group, f := range sample.Groups {
		all := successes(step.Groups[group])
		f.Unserved = all - min(all, served[group])
		sample.Groups[group] = f
	}
}

// addDemand adds unfinished requests to a sample: each group's waiting ones, and the pending ones of a group that has
// completed no request in this step.
func addDemand(sample diagnosis.Sample, source TrafficCounter) {
	source.Demand(history.Length, func(group string, _, waiting float64) {
		f := sample.Groups[group]
		f.Waiting = uint64(math.Round(waiting))
		if f.Waiting > 0 {
			sample.Groups[group] = f
		}
	})

	source.Pending(func(group string, requests int) {
		f := sample.Groups[group]
		if f.Requests == 0 && requests > 0 {
			f.Pending = uint64(requests)
			sample.Groups[group] = f
		}
	})
}

// SampleOf converts a step for a diagnosis, with only the instances that have errors.
func SampleOf(step history.Step) diagnosis.Sample {
	sample := diagnosis.Sample{End: history.EndOf(step.Number).Unix(), Groups: map[string]diagnosis.Flow{}, Instances: map[string]diagnosis.Flow{}}
	for name, f := range step.Groups {
		sample.Groups[name] = diagnosis.Flow{Requests: f.Requests, Errors: f.Errors, Causes: f.Failures}
	}

	for id, f := range step.Instances {
		if f.Errors > 0 {
			sample.Instances[id] = diagnosis.Flow{Requests: f.Requests, Errors: f.Errors}
		}
	}
	return sample
}

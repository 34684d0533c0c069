package remote

import (
	"math"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/routing/history"
)

// Samples returns this node's recent traffic for a diagnosis. The caller must not change it.
func (t *Traffic) Samples() []diagnosis.Sample {
	samples := t.samples.Load()
	if samples == nil {
		return nil
	}
	return *samples
}

// recordSample adds the step that has just been recorded to the samples.
func (t *Traffic) recordSample(number int64) {
	steps := t.own.Since(number - 1)
	if t.proxy == nil || len(steps) == 0 {
		return
	}

	sample := SampleOf(steps[0])
	AddUnserved(sample, steps[0], t.cluster.State())
	if t.proxy != nil {
		addDemand(sample, t.proxy)
	}

	samples := diagnosis.AppendSample(t.Samples(), sample)
	t.samples.Store(&samples)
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

// SampleOf converts a step for a diagnosis, which needs neither latencies nor instances without errors.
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

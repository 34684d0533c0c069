package diagnosis

import (
	"cmp"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/elapsed"
	"github.com/pacelinehq/paceline/internal/slowness"
)

// Usual is the mean step in the recent past of a group or a stage, at one node or at all.
type Usual struct {
	Times     elapsed.Times `json:"t"`
	Requests  float32       `json:"r"`
	Errors    float32       `json:"e,omitempty"`
	Instances float32       `json:"i,omitempty"`
	// FrozenAt is when the node stopped learning, because the work was slow, waited or failed.
	FrozenAt int64 `json:"f,omitempty"`
}

// isExceededBy reports whether far more requests fail than usual.
func (u Usual) isExceededBy(f Flow) bool {
	return f.fails(max(groupShare, float64(4*u.errorShare())))
}

func (u Usual) errorShare() float32 {
	if u.Requests == 0 {
		return 0
	}
	return u.Errors / u.Requests
}

// Past learns what is usual at one node, for each group and stage.
type Past map[string]*pastRow

type pastRow struct {
	Usual
	steps   int         // that Usual covers
	release fsm.Release // of the group at FrozenAt
	usedAt  int64

	// The batch waits until it has enough successes to be judged. Judging single responses would teach only the quick ones.
	batch      Flow
	batchSteps int
}

// Observe adds a sample, and returns the past of the rows that have had work within the [Window]. healthy counts each group's instances.
func (p Past) Observe(s Sample, state *fsm.State, healthy map[string]int) map[string]Usual {
	note := func(name string, f Flow) {
		p[name] = cmp.Or(p[name], &pastRow{})
		p[name].batch.add(f)
		p[name].usedAt = s.End
	}
	for name, f := range s.Groups {
		note(name, f)
	}
	for name, f := range s.Parts {
		if strings.Contains(name, " ") { // instances are compared with their peers
			note(name, f)
		}
	}

	usual := map[string]Usual{}
	for name, row := range p {
		group, _, _ := strings.Cut(name, " ")
		g, exists := state.Groups.Get(group)
		if !exists {
			delete(p, name)
			continue
		}

		row.batchSteps++
		if row.batchSteps >= batchSteps && row.batch.Times.Count >= minTimed {
			row.endBatch(g.Release(), healthy[group], s.End)
		}
		if row.steps > 0 && secondsBetween(row.usedAt, s.End) <= Window {
			usual[name] = row.Usual
		}
	}
	return usual
}

// endBatch learns from a batch, unless the past is frozen. Queues and outages never become usual.
func (r *pastRow) endBatch(release fsm.Release, instances int, now int64) {
	f, steps := r.batch, r.batchSteps
	r.batch, r.batchSteps = Flow{}, 0

	mean := elapsed.Times{}.Plus(f.Times, 1/float32(steps))
	isTroubled := f.Waiting >= uint64(steps) || f.fails(partShare) || (r.steps > 0 && r.isExceededBy(f))
	isSlow := r.steps > 0 && isSlower(mean, r.Times, slowness.ThresholdFor(r.FrozenAt != 0))
	switch {
	case !isSlow && !isTroubled:
	case r.FrozenAt == 0:
		r.FrozenAt, r.release = now-int64(batchSteps*Step/time.Second), release
		return
	case r.release == release && secondsBetween(r.FrozenAt, now) < longestFreeze:
		return
	default:
		r.Usual, r.steps = Usual{}, 0
	}
	if isTroubled {
		return
	}

	counted := steps
	if steps >= pastSteps { // after an idle time, the next batches must soon outweigh this one
		r.steps, counted = 0, batchSteps
	}
	r.FrozenAt, r.steps = 0, min(r.steps+counted, pastSteps)
	weight := float32(counted) / float32(r.steps)
	r.Times = r.Times.Plus(r.Times, -weight).Plus(mean, weight)

	errorShare := r.errorShare()
	errorShare += weight * (float32(f.failed())/float32(max(f.Requests, 1)) - errorShare)

	requests := float32(f.Requests) / float32(steps)
	if requests > r.Requests { // a load that was served well explains no later trouble
		weight = min(max(2*weight, 0.5), 1)
	}
	r.Requests += weight * (requests - r.Requests)
	r.Instances += weight * (float32(instances) - r.Instances)
	r.Errors = errorShare * r.Requests
}

// usualOf adds up the nodes' pasts of a group or a stage. It is zero if no node has one.
func (d *diagnosis) usualOf(row string) (sum Usual) {
	for _, n := range d.nodes {
		u := d.Reports[n.name].Usual[row]
		sum = Usual{sum.Times.Plus(u.Times, 1), sum.Requests + u.Requests, sum.Errors + u.Errors, max(sum.Instances, u.Instances), firstSet(sum.FrozenAt, u.FrozenAt)}
	}
	return sum
}

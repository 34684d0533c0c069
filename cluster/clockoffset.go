package cluster

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/clockoffset"
)

// offsetEvery is how often the leader compares the recorded offset with its clock.
const offsetEvery = 2 * time.Second

// offsetRecorder is the leader's task that tells all nodes how far the cluster's time is ahead of the members' clocks.
type offsetRecorder struct {
	*process
	writes writer
}

// run works until ctx ends. It keeps the record of an earlier leader until it has read the clocks itself. It repeats
// an active record, because followers slow their time down only with the entries that they apply.
func (r offsetRecorder) run(ctx context.Context, _ uint64) error {
	for async.Sleep(ctx, offsetEvery) {
		ahead, isKnown := r.replica.ClockAhead()
		if !isKnown {
			continue
		}

		recorded, now := clockoffset.In(r.replica.State()), r.replica.Now()
		revised := recorded.Revise(now, ahead)
		if revised == recorded && !revised.IsActive(now) {
			continue
		}

		if err := record(ctx, r.writes, fsm.RecordClockOffset{Offset: fsm.ClockOffset(revised)}); err != nil {
			return err
		}
		if revised != recorded {
			r.log.Info("recorded how far the cluster's time is ahead of the members' clocks", "ahead", ahead.Round(time.Second).String())
		}
	}
	return nil
}

// offsetSeconds returns how far the cluster's time is ahead of the members' clocks. Only the leader knows more than 0.
func (r *replica) offsetSeconds() float64 {
	ahead, _ := r.ClockAhead()
	return ahead.Seconds()
}

// offsetEndSeconds returns the Unix time at which an unusual offset ends, or 0.
func (r *replica) offsetEndSeconds() float64 {
	ahead, _ := r.ClockAhead()
	if ahead <= clockoffset.Usual {
		return 0
	}
	return float64(clockoffset.End(r.Now(), ahead).Unix())
}

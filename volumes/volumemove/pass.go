package volumemove

import (
	"context"
	"encoding/json"
	"time"

	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

const (
	// A pass of less than quickPass is followed by the final one, and so is pass number maxPasses.
	quickPass = time.Second
	maxPasses = 8
)

// converge makes passes while the instance runs, until another would not shorten the final one.
func (t *target) converge(ctx context.Context) error {
	var previous time.Duration
	for range maxPasses {
		elapsed, err := t.pass(ctx)
		if err != nil {
			return err
		}

		hasStalled := previous > 0 && elapsed > previous*4/5
		if elapsed < quickPass || hasStalled {
			break
		}
		previous = elapsed
	}
	return nil
}

// pass copies all volumes once, and returns how long that took after the source was ready.
func (t *target) pass(ctx context.Context) (time.Duration, error) {
	ready, err := t.begin(ctx)
	if err != nil {
		return 0, err
	}

	began := time.Now()
	t.progress.beginPass()
	for _, in := range t.volumes {
		if err := in.receiver.Pass(ctx, t.optionsFor(in, ready)); err != nil {
			return 0, t.errOf(in, err)
		}
	}
	t.progress.endPass()
	return time.Since(began), nil
}

func (t *target) optionsFor(in *incoming, ready readiness) volumecopy.PassOptions {
	options := volumecopy.PassOptions{Final: t.header.Final}

	vs := t.mover.lookup(t.header.MoveAttempt)
	from, hasFrom := ready.Owners[in.id.Name]
	if vs == nil || !hasFrom { // without the set, the attempt is over
		return options
	}

	if to := t.mover.cfg.Volumes.CopierOf(vs).InstanceOwner(in.id.Name); to != nil {
		options.From, options.To = from, *to
	}
	return options
}

// begin waits until the source is ready for the pass. The source holds each request, and counts it as a sign of life.
func (t *target) begin(ctx context.Context) (r readiness, err error) {
	for !r.Ready {
		response, err := t.mover.call(ctx, t.from, methodBegin, t.header, nil)
		if err != nil {
			return r, err
		}
		if err := json.Unmarshal(response, &r); err != nil {
			return r, err
		}
	}
	return r, nil
}

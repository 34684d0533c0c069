package cluster

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// checkLevel passes a command through the gate of feature levels. This node may be behind, so
// only the newest state may refuse.
func (w *writes) checkLevel(ctx context.Context, cmd fsm.Command) error {
	if w.replica.State().CheckLevel(cmd) == nil {
		return nil
	}

	newest, err := w.reads.StrongState(ctx)
	if err != nil {
		return err
	}
	return newest.CheckLevel(cmd)
}

// recordLevel keeps the state's feature level in the identity file, so that a version which does
// not know the level refuses the data directory before it opens anything in it.
func (p *presence) recordLevel(ctx context.Context) {
	risen := func() bool { return p.replica.State().Level() > p.self.identity().Level }
	for p.replica.waitUntil(ctx, risen) {
		level := p.replica.State().Level()
		err := p.self.save(func(id *identity) { id.setLevel(level) })
		if err == nil || ctx.Err() != nil {
			continue
		}

		p.log.Error("cannot record the feature level in the identity file; will retry", "error", err)
		if !async.Sleep(ctx, p.cfg.Timing.Reconcile) {
			return
		}
	}
}

package turns

import (
	"context"

	"github.com/pacelinehq/paceline/durablekeys"
)

// A run stays in its round until its turn is committed, so that the next round has all that have arrived meanwhile (ADR 154).

// send posts a run to the program. The turns of a busy key share their commits already, and would get only one run in each
// round, so they wait for none. Nor does scheduled work, which has only a few slots.
func (t *turn) send(ctx context.Context, run *durablekeys.Run) error {
	t.leaveRound()
	run.MayWait = run.Kind == "" && (t.ticket == nil || !t.ticket.IsContended())
	run.IsSuspect = t.isSuspect

	err := t.cfg.Sender.SendTurn(ctx, run)
	t.round = run.Round
	return err
}

func (t *turn) leaveRound() {
	if t.round != nil {
		t.round.Leave()
		t.round = nil
	}
}

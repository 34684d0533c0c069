package source

import (
	"cmp"
	"context"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// sendToOneSave sends a run of a turn, and discards its outcome if the program was saved since the turn's first run. The cluster
// sees only the relay, which keeps its version. So each save counts as a rollout in the release that the turn remembers.
func (s excusingSender) sendToOneSave(ctx context.Context, r *relay, run *durablekeys.Run) error {
	before := r.runningSave()
	err := s.next.SendTurn(ctx, run)
	after := r.runningSave()

	save := cmp.Or(after, before) // the relay holds further requests while the old program ends this one
	hasCrashed := err != nil && after == 0
	if !run.Earlier.IsZero() && run.Earlier.Rollout != save && !hasCrashed {
		return fsm.Errorf(durablekeys.OtherVersion, "", "", "the program was saved during the turn")
	}
	if err == nil {
		run.Release.Rollout = save
	}
	return err
}

// runningSave returns the number of the target that gets requests; 0 while they are held, or the program is down.
func (r *relay) runningSave() int {
	if t, _, _ := r.state(); t != nil && len(t.addresses) > 0 {
		return t.number
	}
	return 0
}

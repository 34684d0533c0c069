package source

import (
	"context"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// sendToOneSave sends a run of a turn, and discards its outcome if the program was saved since the turn's first run. The cluster
// sees only the relay, which keeps its version. So each save counts as a rollout in the release that the turn remembers.
func (s excusingSender) sendToOneSave(ctx context.Context, r *relay, run *durablekeys.Run) error {
	err := s.next.SendTurn(ctx, run)
	save := 0 // while the program is down
	if t, _, _ := r.state(); t != nil && len(t.addresses) > 0 {
		save = t.number
	}

	hasCrashed := err != nil && save == 0
	if !run.Earlier.IsZero() && run.Earlier.Rollout != save && !hasCrashed {
		return fsm.Errorf(durablekeys.OtherVersion, "", "", "the program was saved during the turn")
	}
	if err == nil {
		run.Release.Rollout = save
	}
	return err
}

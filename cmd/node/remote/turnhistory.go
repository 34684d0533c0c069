package remote

import (
	"context"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turnhistory"
)

// TurnHistories implements [durablekeys.TurnHistory].
type TurnHistories struct{ cluster Cluster }

// NewTurnHistories returns the client.
func NewTurnHistories(c Cluster) *TurnHistories { return &TurnHistories{cluster: c} }

// Serve responds from this node's own history. A node without a store runs no turns, so its start has lost none.
func (t *TurnHistories) Serve(own *turnhistory.History, hasStore bool) {
	callTurns.Serve(t.cluster, func(_ context.Context, q durablekeys.TurnQuery) (durablekeys.TurnRecords, error) {
		if !hasStore {
			return durablekeys.TurnRecords{}, nil
		}
		return own.Turns(q), nil
	})
	callSavedTurn.Serve(t.cluster, func(_ context.Context, q durablekeys.TurnQuery) (durablekeys.SavedTurn, error) {
		return own.SavedTurn(q), nil
	})
}

// Turns implements [durablekeys.TurnHistory].
func (t *TurnHistories) Turns(ctx context.Context, q durablekeys.TurnQuery) (durablekeys.TurnRecords, []string) {
	responses := callTurns.Gather(ctx, t.cluster, q)
	return turnhistory.Merge(responses), appendMissing(nil, t.cluster.State(), responses)
}

// SavedTurn implements [durablekeys.TurnHistory].
func (t *TurnHistories) SavedTurn(ctx context.Context, q durablekeys.TurnQuery) (newest durablekeys.SavedTurn, missing []string) {
	responses := callSavedTurn.Gather(ctx, t.cluster, q)
	for _, saved := range responses {
		if saved.Time.After(newest.Time) {
			newest = saved
		}
	}
	return newest, appendMissing(nil, t.cluster.State(), responses)
}

package httpapi

import (
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
)

// separateLayout turns another layout in the description of a keyspace into a reshard. An apply is one command, and
// a split needs writes to be held first, so more hash shards are copied as well.
func (b *batch) separateLayout(c *call, described *fsm.Keyspace) error {
	k, exists := b.state.Keyspaces.Get(described.Name)
	if !exists || b.state.Level() < fsm.LevelOperations {
		return nil
	}

	to := k.CompleteLayout(described.Layout())
	if to.Equal(k.Layout()) {
		if k.IsResharding() && !described.Layout().Equal(fsm.Layout{}) {
			b.reshardNotes[k.Name] = fmt.Sprintf("is being resharded to another layout; to keep this one: paceline keyspace reshard %s --abort", k.Name)
		}
		return nil
	}

	change, err := checkReshard(b.state, k, to)
	if err != nil {
		return err
	}
	*described = *described.WithLayout(k.Layout())
	if change.method == client.ReshardNothing {
		b.reshardNotes[k.Name] = "is being resharded to this layout; see: paceline keyspace status " + k.Name
		return nil
	}

	estimate, err := c.estimateReshard(c.ctx, change)
	if err != nil {
		return err
	}
	if estimate.Refusal != nil {
		return estimate.Refusal
	}

	b.command.Reshards = append(b.command.Reshards, sharding.BeginReshard(k, to))
	b.reshardNotes[k.Name] = "starts a reshard, which " + explainReshard(change, estimate)
	return nil
}

// withReshardNotes returns a copy of a plan with what only the stores know.
func (b *batch) withReshardNotes(plan *fsm.Plan) *fsm.Plan {
	noted := &fsm.Plan{Hash: plan.Hash, Items: slices.Clone(plan.Items)}
	for n, i := range noted.Items {
		if note, has := b.reshardNotes[i.Name]; has && i.Kind == fsm.KindKeyspace {
			noted.Items[n].Consequences = append(slices.Clip(i.Consequences), note)
		}
	}
	return noted
}

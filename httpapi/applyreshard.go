package httpapi

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/errtext"
	"github.com/pacelinehq/paceline/sharding"
)

// addKeyspace reads the description of a keyspace.
func (b *batch) addKeyspace(c *call, d client.Description) error {
	if err := appendPut(&b.command.Keyspaces, keyspaceResource, c, b, d); err != nil {
		return err
	}
	return b.separateLayout(c, &b.command.Keyspaces[len(b.command.Keyspaces)-1].Keyspace)
}

// separateLayout turns another layout in the description of a keyspace into a reshard. An apply is one command, and
// a split needs writes to be held first, so more hash shards are copied as well.
func (b *batch) separateLayout(c *call, described *fsm.Keyspace) error {
	k, exists := b.state.Keyspaces.Get(described.Name)
	if !exists {
		b.warnOfLayout(described)
		return nil
	}
	if b.state.Level() < fsm.LevelOperations && !b.request.Reshard {
		return nil
	}

	requested := described.DescribedLayout()
	if requested.Equal(fsm.Layout{}) {
		return nil
	}

	if k.IsResharding() && keepsLayout(k.WithLayout(*k.Reshard.To), requested) {
		*described = *described.WithLayout(fsm.Layout{}) // valid before and after the switch
		b.noteLayout(k, "is being resharded to this layout; see: paceline keyspace status "+k.Name)
		return nil
	}
	if keepsLayout(k, requested) {
		if k.IsResharding() {
			b.noteLayout(k, fmt.Sprintf("is being resharded to another layout; to keep this one: paceline keyspace reshard %s --abort", k.Name))
		}
		return nil
	}

	if c.route.write && !b.request.Reshard {
		return errNeedsReshard(k, k.CompleteLayout(requested))
	}

	*described = *described.WithLayout(k.Layout())
	replicated := *k
	replicated.Replicas = cmp.Or(described.Replicas, k.Replicas)
	return b.reshardRefusal(b.addReshard(c, &replicated, requested))
}

func (b *batch) noteLayout(k *fsm.Keyspace, note string) {
	b.reshardNotes[k.Name] = append(b.reshardNotes[k.Name], note)
}

func (b *batch) warnOfLayout(k *fsm.Keyspace) {
	for _, warning := range k.Warnings() {
		b.noteLayout(k, "warning: "+warning)
	}
}

func keepsLayout(k *fsm.Keyspace, requested fsm.Layout) bool {
	return k.CompleteLayout(requested).Equal(k.Layout())
}

func errNeedsReshard(k *fsm.Keyspace, to fsm.Layout) error {
	e := fsm.Errorf(fsm.Invalid, "keyspace", k.Name, "is not valid")
	check := func(field string, isSame bool) {
		if !isSame {
			e.Fields = append(e.Fields, fsm.FieldError{Field: field, Message: "can only change by a reshard"})
		}
	}

	check("strategy", to.Strategy == k.Strategy)
	check("shards", to.Shards == k.Shards)
	check("numeric", to.Numeric == k.Numeric)
	check("splits", slices.Equal(to.Splits, k.Splits))
	check("directory", maps.Equal(to.Directory, k.Directory))
	return e.WithHint("to start one, add --reshard (API: \"reshard\": true); to keep the present layout, copy it from `paceline keyspace get %s -o yaml`", k.Name)
}

func (b *batch) addReshard(c *call, k *fsm.Keyspace, requested fsm.Layout) error {
	change, err := checkReshard(b.state, k, requested)
	if err != nil {
		return err
	}

	estimate, err := c.estimateReshard(c.ctx, change)
	if err != nil {
		return err
	}
	if estimate.Refusal != nil {
		return estimate.Refusal
	}

	note := "starts a reshard, which "
	if !b.request.Reshard {
		note = "needs --reshard, which "
	}
	b.noteLayout(k, note+explainReshard(change, estimate))
	b.warnOfLayout(k.WithLayout(change.to))
	b.reshardBytes += estimate.NodeBytes
	b.command.Reshards = append(b.command.Reshards, sharding.BeginReshard(k, change.to))
	return nil
}

// checkReshardsFit checks the memory for all reshards and new replicas of the command together.
func (b *batch) checkReshardsFit(c *call) error {
	replicas := map[string]int{}
	for _, put := range b.command.Keyspaces {
		replicas[put.Keyspace.Name] = put.Keyspace.Replicas
	}
	return b.reshardRefusal(c.checkReshardsFit(c.ctx, b.state, b.reshardBytes, replicas))
}

// reshardRefusal returns the error for a reshard that cannot start. Unless the request allows reshards, another layout
// is invalid input, whatever else is wrong with it: clients plan before they apply, and rely on that status.
func (b *batch) reshardRefusal(err error) error {
	e, is := errors.AsType[*fsm.Error](err)
	if !is || b.request.Reshard || e.Kind == fsm.Invalid {
		return err
	}

	cause := errtext.Reword(*e)
	return &fsm.Error{Kind: fsm.Invalid, Noun: "layout", Message: "cannot change, even with --reshard: " + cause.Error(), Hint: cause.Hint}
}

// withReshardNotes returns a copy of a plan with what only the stores know.
func (b *batch) withReshardNotes(plan *fsm.Plan) *fsm.Plan {
	noted := &fsm.Plan{Hash: plan.Hash, Items: slices.Clone(plan.Items)}
	for n, i := range noted.Items {
		if notes, has := b.reshardNotes[i.Name]; has && i.Kind == fsm.KindKeyspace {
			noted.Items[n].Consequences = append(slices.Clip(i.Consequences), notes...)
			noted.Items[n].Reshards = slices.ContainsFunc(b.command.Reshards, func(r fsm.BeginReshard) bool { return r.Keyspace == i.Name })
		}
	}
	return noted
}

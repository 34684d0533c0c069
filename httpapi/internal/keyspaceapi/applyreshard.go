package keyspaceapi

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/internal/text/errtext"
	"github.com/pacelinehq/paceline/sharding"
)

// addKeyspace reads the description of a keyspace.
func (h *Handlers) addKeyspace(b *api.Batch, c *api.Call, d client.Description) error {
	if err := api.AppendPut(&b.Command.Keyspaces, keyspaceResource, c, b, d); err != nil {
		return err
	}
	return h.separateLayout(b, c, &b.Command.Keyspaces[len(b.Command.Keyspaces)-1].Keyspace)
}

// separateLayout turns another layout in the description of a keyspace into a reshard. An apply is one command, and
// a split needs writes to be held first, so more hash shards are copied as well.
func (h *Handlers) separateLayout(b *api.Batch, c *api.Call, described *fsm.Keyspace) error {
	k, exists := b.State.Keyspaces.Get(described.Name)
	if !exists {
		warnOfLayout(b, described, described.Warnings())
		return nil
	}

	requested := described.DescribedLayout()
	if requested.Equal(fsm.Layout{}) {
		return nil
	}

	if k.IsResharding() && keepsLayout(k.WithLayout(*k.Reshard.To), requested) {
		postponeNames(b, k, described)
		*described = *described.WithLayout(fsm.Layout{}) // valid before and after the switch
		noteLayout(b, k, "is being resharded to this layout; see: paceline keyspace status "+k.Name)
		return nil
	}
	if keepsLayout(k, requested) {
		if k.IsResharding() {
			noteLayout(b, k, fmt.Sprintf("is being resharded to another layout; to keep this one: paceline keyspace reshard %s --abort", k.Name))
		}
		return nil
	}

	if c.Route.Write && !b.Request.Reshard {
		return errNeedsReshard(k, k.CompleteLayout(requested))
	}

	postponeNames(b, k, described)
	*described = *described.WithLayout(k.Layout())
	replicated := *k
	replicated.Replicas = cmp.Or(described.Replicas, k.Replicas)
	replicated.Transactions = cmp.Or(described.Transactions, k.Transactions)
	return reshardRefusal(b, h.addReshard(b, c, &replicated, requested))
}

// postponeNames removes the names from the description of a layout that the keyspace does not have yet, and says so if
// they differ from the names that the reshard will leave.
func postponeNames(b *api.Batch, k, described *fsm.Keyspace) {
	left := k.WithLayout(k.CompleteLayout(described.DescribedLayout())).ShardNames
	if described.ShardNames != nil && !maps.Equal(described.ShardNames, left) {
		noteLayout(b, k, "warning: its shardNames do not change yet; apply again when the reshard has ended")
	}
	described.ShardNames = nil
}

func noteLayout(b *api.Batch, k *fsm.Keyspace, note string) {
	b.ReshardNotes[k.Name] = append(b.ReshardNotes[k.Name], note)
}

func warnOfLayout(b *api.Batch, k *fsm.Keyspace, warnings []string) {
	for _, warning := range warnings {
		noteLayout(b, k, "warning: "+warning)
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

func (h *Handlers) addReshard(b *api.Batch, c *api.Call, k *fsm.Keyspace, requested fsm.Layout) error {
	change, err := checkReshard(b.State, k, requested)
	if err != nil {
		return err
	}

	estimate, err := h.estimateReshard(c.Ctx, c, change)
	if err != nil {
		return err
	}
	if estimate.Refusal != nil {
		return estimate.Refusal
	}

	note := "starts a reshard, which "
	if !b.Request.Reshard {
		note = "needs --reshard, which "
	}
	noteLayout(b, k, note+explainReshard(change, estimate))
	warnOfLayout(b, k, k.ReshardWarnings(change.to))
	b.ReshardBytes += estimate.NodeBytes
	b.Command.Reshards = append(b.Command.Reshards, sharding.BeginReshard(k, change.to))
	return nil
}

// CheckBatchFits checks the memory for all reshards and new replicas of the command together.
func (h *Handlers) CheckBatchFits(b *api.Batch, c *api.Call) error {
	replicas := map[string]int{}
	for _, put := range b.Command.Keyspaces {
		replicas[put.Keyspace.Name] = put.Keyspace.Replicas
	}
	return reshardRefusal(b, h.checkReshardsFit(c.Ctx, b.State, b.ReshardBytes, replicas))
}

// reshardRefusal returns the error for a reshard that cannot start. Unless the request allows reshards, another layout
// is invalid input, whatever else is wrong with it: clients plan before they apply, and rely on that status.
func reshardRefusal(b *api.Batch, err error) error {
	e, is := errors.AsType[*fsm.Error](err)
	if !is || b.Request.Reshard || e.Kind == fsm.Invalid {
		return err
	}

	cause := errtext.Reword(*e)
	return &fsm.Error{Kind: fsm.Invalid, Noun: "layout", Message: "cannot change, even with --reshard: " + cause.Error(), Hint: cause.Hint}
}

package keyspaceapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/sharding"
)

// resharder is the part of [Keys] that copies a keyspace into another layout.
type resharder interface {
	EstimateReshard(ctx context.Context, k *fsm.Keyspace, to fsm.Layout) (store.ReshardEstimate, error)
	CheckReshardsFit(ctx context.Context, st *fsm.State, nodeBytes int64, replicas map[string]int) error
	ReshardProgress(ctx context.Context, st *fsm.State, k *fsm.Keyspace) (store.ReshardProgress, bool)
}

// reshardAttempts bounds how often a reshard is planned again because the keyspace has changed meanwhile.
const reshardAttempts = 5

var keyspaceTarget = &api.Target{Table: fsm.TableKeyspaces, Key: api.InPath("keyspace")}

// ReshardRoutes returns the routes of reshards.
func (h *Handlers) ReshardRoutes() []*api.Route {
	const tag, path = "keys", "/v1/keyspaces/{keyspace}/reshard"
	return []*api.Route{
		{ID: "reshard-keyspace", Method: http.MethodPost, Path: path, Tag: tag, Summary: "Begin to change a keyspace's layout online: its number of shards, ranges, directory or strategy",
			Access: api.Operator, Conditional: true, Body: client.ReshardRequest{}, Answer: fsm.Keyspace{}, Headers: []string{client.HeaderWarning}, ETag: api.ETagOfRow, Handle: h.withKeys(h.reshardKeyspace)},
		{ID: "plan-reshard", Method: http.MethodPost, Path: path + "/plan", Tag: tag, Summary: "Show which shards, keys and bytes a reshard would move, and whether the nodes can hold the copy",
			Access: api.Operator, Body: client.ReshardRequest{}, Answer: client.ReshardPlan{}, Target: keyspaceTarget, Handle: h.withKeys(h.dryRunReshard)},
		{ID: "get-reshard", Method: http.MethodGet, Path: path, Tag: tag, Summary: "Get the progress of a keyspace's reshard, or the outcome of its last one",
			Access: api.Viewer, Read: true, Answer: client.ReshardStatus{}, Handle: h.getReshard},
		{ID: "abort-reshard", Method: http.MethodPost, Path: path + "/abort", Tag: tag, Summary: "Stop a reshard and delete what it has copied",
			Access: api.Operator, Write: true, Answer: fsm.Keyspace{}, Target: keyspaceTarget, ETag: api.ETagOfRow, Handle: abortReshard},
	}
}

// layoutChange is a layout that a keyspace can get, and the method by which it does.
type layoutChange struct {
	state    *fsm.State
	keyspace *fsm.Keyspace
	to       fsm.Layout
	method   string
}

// chooseReshard completes a requested layout, and prefers a split to a copy.
func chooseReshard(s *fsm.State, k *fsm.Keyspace, requested fsm.Layout) (layoutChange, error) {
	to := k.CompleteLayout(requested)
	isMoreHashShards := to.Shards > k.Shards && to.Equal(fsm.Layout{Strategy: fsm.ByHash, Shards: to.Shards})
	if isMoreHashShards && k.Staged == nil && k.CheckSplit(to.Shards) == nil {
		return layoutChange{state: s, keyspace: k, to: to, method: client.ReshardBySplit}, nil
	}
	return checkReshard(s, k, requested)
}

// checkReshard returns the change that [fsm.BeginReshard] would make.
func checkReshard(s *fsm.State, k *fsm.Keyspace, requested fsm.Layout) (layoutChange, error) {
	to := k.CompleteLayout(requested)
	change := layoutChange{state: s, keyspace: k, to: to, method: client.ReshardByCopy}
	if err := s.CheckReshard(k, to); err != nil {
		return change, err
	}

	switch {
	case k.IsResharding() || k.Layout().Equal(to):
		change.method = client.ReshardNothing
	case to.Strategy == fsm.ByRange && to.Shards == 1 && requested.Shards != 1:
		return change, api.InvalidField("keyspace", k.Name, "splits", "must have at least one key for the strategy range").
			WithHint("list the boundaries; to put all keys into a single shard, set shards to 1")
	case k.HasOwners():
		change.method = client.ReshardByOwners
	}
	return change, nil
}

func requestedLayout(c *api.Call) (fsm.Layout, error) {
	var req client.ReshardRequest
	name := c.Param("keyspace")
	err := c.Body(&req, nil)
	if e, is := errors.AsType[*fsm.Error](err); is && len(e.Fields) > 0 { // they may come from a file, which has no "body"
		e.Noun, e.Key = "keyspace", name
	}
	if err != nil {
		return fsm.Layout{}, err
	}

	if req.Shards == 0 && req.Strategy == "" && req.Splits == nil && req.Directory == nil {
		return fsm.Layout{}, api.InvalidField("keyspace", name, "shards", "must be at least 1 if there is no strategy, splits or directory")
	}
	return req.Layout(), nil
}

// currentChange chooses on a strong state, because this node may not know the keyspace's present layout.
func currentChange(c *api.Call, requested fsm.Layout) (layoutChange, error) {
	s, err := c.StrongState()
	if err != nil {
		return layoutChange{}, err
	}
	k, err := findKeyspace(c, s)
	if err != nil {
		return layoutChange{}, err
	}
	return chooseReshard(s, k, requested)
}

func (h *Handlers) reshardKeyspace(ctx context.Context, c *api.Call, keys Keys) error {
	requested, err := requestedLayout(c)
	if err != nil {
		return err
	}
	condition, err := c.Condition()
	if err != nil {
		return err
	}

	var k *fsm.Keyspace
	for range reshardAttempts {
		k, err = h.beginReshard(ctx, c, keys, requested, condition)
		if fsm.KindOf(err) != fsm.StaleRevision || condition != nil {
			break
		}
	}
	if err != nil {
		return err
	}

	if k.IsResharding() {
		c.Warn(k.ReshardWarnings(*k.Reshard.To))
	}
	c.ETag(k.Revision)
	return c.JSON(http.StatusOK, k)
}

func (h *Handlers) beginReshard(ctx context.Context, c *api.Call, keys Keys, requested fsm.Layout, condition *uint64) (*fsm.Keyspace, error) {
	change, err := currentChange(c, requested)
	if err != nil {
		return nil, err
	}
	k := change.keyspace
	if change.method == client.ReshardNothing { // whatever the condition, so that a request may be repeated
		return k, nil
	}
	if err := fsm.CheckRevision("keyspace", k.Name, condition, k.Revision); err != nil {
		return nil, err
	}

	ctx = fsm.WithActor(ctx, c.Caller.Actor())
	if change.method == client.ReshardBySplit {
		return keys.Split(ctx, k.Name, change.to.Shards)
	}

	estimate, err := h.estimateBesideOthers(ctx, c, change)
	if err != nil {
		return nil, err
	}
	if estimate.Refusal != nil {
		return nil, estimate.Refusal
	}

	ctx = fsm.WithClient(ctx, c.Client()) // for the audit trail
	w, err := api.Propose(ctx, c.Cluster(), sharding.BeginReshard(k, change.to), keyspaces, k.Name)
	if err != nil {
		return nil, err
	}
	if w.Row == nil {
		return nil, api.ErrOutcomeLost()
	}
	c.Index = w.Index
	return w.Row, nil
}

// estimateReshard counts the shards that change, and asks the stores what they hold if they are to be copied.
func (h *Handlers) estimateReshard(ctx context.Context, c *api.Call, change layoutChange) (store.ReshardEstimate, error) {
	k := change.keyspace
	estimate := store.ReshardEstimate{Sources: k.Shards, Targets: change.to.Shards}
	switch change.method {
	case client.ReshardNothing:
		return store.ReshardEstimate{}, nil
	case client.ReshardBySplit:
		return estimate, nil
	case client.ReshardByOwners:
		for _, run := range sharding.Compare(k, change.to).Unchanged() {
			estimate.Sources -= run.Count
			estimate.Targets -= run.Count
		}
		return estimate, nil
	}

	if h.deps.Keys == nil {
		return estimate, fsm.Errorf(fsm.Unavailable, "node", c.Node(), "has no store that can reshard")
	}
	return h.deps.Keys.EstimateReshard(ctx, k, change.to)
}

// estimateBesideOthers also counts the memory that the reshards of other keyspaces still need.
func (h *Handlers) estimateBesideOthers(ctx context.Context, c *api.Call, change layoutChange) (store.ReshardEstimate, error) {
	estimate, err := h.estimateReshard(ctx, c, change)
	if err == nil && estimate.Refusal == nil {
		estimate.Refusal = h.checkReshardsFit(ctx, change.state, estimate.NodeBytes, nil)
	}
	return estimate, err
}

// checkReshardsFit is [store.Store.CheckReshardsFit] for reshards that each fit alone.
func (h *Handlers) checkReshardsFit(ctx context.Context, s *fsm.State, nodeBytes int64, replicas map[string]int) error {
	if h.deps.Keys == nil || nodeBytes == 0 {
		return nil
	}

	err := h.deps.Keys.CheckReshardsFit(ctx, s, nodeBytes, replicas)
	if e, is := errors.AsType[*fsm.Error](err); is {
		return e.WithHint("that includes other reshards and new replicas; make one change at a time, or %s", e.Hint)
	}
	return err
}

func (h *Handlers) dryRunReshard(ctx context.Context, c *api.Call, _ Keys) error {
	requested, err := requestedLayout(c)
	if err != nil {
		return err
	}
	change, err := currentChange(c, requested)
	if err != nil {
		return err
	}
	estimate, err := h.estimateBesideOthers(ctx, c, change)
	if err != nil {
		return err
	}

	plan := client.ReshardPlan{
		Keyspace: change.keyspace.Name, From: change.keyspace.Layout(), To: change.to, Method: change.method,
		Sources: estimate.Sources, Targets: estimate.Targets, Keys: estimate.Keys, Bytes: estimate.Bytes, NodeBytes: estimate.NodeBytes,
		Warnings: change.keyspace.ReshardWarnings(change.to), Explanation: explainReshard(change, estimate),
	}
	if estimate.Refusal != nil {
		plan.Refusal = estimate.Refusal.Error()
	}
	if refusal, ok := errors.AsType[*fsm.Error](estimate.Refusal); ok {
		plan.Hint = refusal.Hint
	}
	return c.JSON(http.StatusOK, plan)
}

// explainReshard describes what moves. Its subject is the reshard.
func explainReshard(change layoutChange, e store.ReshardEstimate) string {
	k := change.keyspace
	switch {
	case k.IsResharding():
		return "changes nothing: the keyspace is being resharded to this layout"
	case change.method == client.ReshardNothing:
		return "changes nothing: the keyspace has this layout"
	case change.method == client.ReshardBySplit:
		return fmt.Sprintf("splits %s into %d where they are, without a copy", format.Count(e.Sources, "shard"), e.Targets)
	case e.Sources == 0:
		return "moves nothing: every shard keeps its keys"
	case change.method == client.ReshardByOwners:
		return fmt.Sprintf("replaces %d of %s with %d; the instances of group %s release them, and move their data themselves",
			e.Sources, format.Count(k.Shards, "shard"), e.Targets, k.Owners)
	}
	return fmt.Sprintf("copies %d of %s into %d: %s, %s; a node needs about %s more memory until the switch, if the keys spread evenly",
		e.Sources, format.Count(k.Shards, "shard"), e.Targets, countKeys(e.Keys), format.Bytes(e.Bytes), format.Bytes(e.NodeBytes))
}

// abortReshard records no reason, by which the diagnosis tells a request from a failure.
func abortReshard(c *api.Call) error {
	name := c.Param("keyspace")
	return api.Save(c, fsm.AbortReshard{Keyspace: name}, keyspaces, name)
}

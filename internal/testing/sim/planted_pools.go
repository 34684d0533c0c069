package sim

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/pool/provider"
)

// The bugs that can be planted in a run of [RunPools].
const (
	// BugRepeatedCreate: create is called again, as after a lost response.
	BugRepeatedCreate Bug = "create is repeated"
	// BugForgottenMachine: a machine counts as gone once its deletion was decided.
	BugForgottenMachine Bug = "a machine is forgotten"
	// BugForeignDelete: every machine that the cluster does not know is deleted.
	BugForeignDelete Bug = "machines of others are deleted"
	// BugPoolAboveMax: the leader raises the pool's maximum.
	BugPoolAboveMax Bug = "a pool exceeds its maximum"
	// BugPoolAboveRate: the leader raises the pool's rate.
	BugPoolAboveRate Bug = "a pool exceeds its rate"
	// BugEarlyDelete: a machine is deleted as its drain begins.
	BugEarlyDelete Bug = "a machine is deleted before it is drained"
	// BugDiscardWhenDown: the leader discards each machine whose node is down, with its data.
	BugDiscardWhenDown Bug = "machines that are down are discarded"
	// BugDrainsAnyNode: a pool that shrinks also drains a node that a person has added.
	BugDrainsAnyNode Bug = "a person's node is drained"
)

// PoolBugs lists every bug that can be planted in a run of [RunPools].
func PoolBugs() []Bug {
	return []Bug{
		BugRepeatedCreate, BugForgottenMachine, BugForeignDelete, BugPoolAboveMax, BugPoolAboveRate, BugEarlyDelete,
		BugDiscardWhenDown, BugDrainsAnyNode,
	}
}

func (p *poolRun) plantInProvider(c *cloudClient) provider.Provider {
	if p.opt.Bug == BugNone {
		return c
	}
	return &buggyProvider{cloudClient: c, bug: p.opt.Bug}
}

func (p *poolRun) plantInLeader(c node.Cluster) node.Cluster {
	if p.opt.Bug == BugNone {
		return c
	}
	return &buggyPoolLeader{Cluster: c, run: p}
}

// buggyProvider is a leader's use of its provider, with a planted bug.
type buggyProvider struct {
	*cloudClient
	bug Bug
}

// Create implements [provider.Provider].
func (b *buggyProvider) Create(ctx context.Context, r provider.Request) error {
	if b.bug == BugRepeatedCreate {
		_ = b.cloudClient.Create(ctx, r)
	}
	return b.cloudClient.Create(ctx, r)
}

// Delete implements [provider.Provider].
func (b *buggyProvider) Delete(ctx context.Context, cluster, id string) error {
	if b.bug == BugForgottenMachine {
		return nil
	}
	return b.cloudClient.Delete(ctx, cluster, id)
}

// List implements [provider.Provider].
func (b *buggyProvider) List(ctx context.Context, cluster string) ([]provider.Machine, error) {
	list, err := b.cloudClient.List(ctx, cluster)
	s := b.w.committedState()
	for _, m := range list {
		if b.bug == BugForeignDelete && !s.PoolMachines.Has(m.ID) {
			_ = b.Delete(ctx, cluster, m.ID)
		}
	}
	return slices.DeleteFunc(list, func(m provider.Machine) bool { return b.bug == BugForgottenMachine && s.IsCondemned(m.ID) }), err
}

// buggyPoolLeader does more than the loop of node pools has decided.
type buggyPoolLeader struct {
	node.Cluster
	run *poolRun
}

// Propose implements [scaling.Cluster].
func (b *buggyPoolLeader) Propose(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	result, err := b.Cluster.Propose(ctx, c)
	resize, isResize := c.(fsm.ResizeNodePool)
	pool := b.run.declaredPool()

	switch bug := b.run.opt.Bug; {
	case err != nil:
	case bug == BugDiscardWhenDown:
		b.discardMachinesThatAreDown(ctx)
	case !isResize:
	case bug == BugPoolAboveMax:
		pool.Max++
		_, _ = b.Cluster.Propose(ctx, fsm.PutNodePool{Pool: pool})
	case bug == BugPoolAboveRate:
		pool.Rate++
		_, _ = b.Cluster.Propose(ctx, fsm.PutNodePool{Pool: pool})
	case len(resize.Drain) == 0:
	case bug == BugEarlyDelete:
		b.run.cloud.delete(resize.Drain[0])
	case bug == BugDrainsAnyNode:
		_, _ = b.Cluster.Propose(ctx, fsm.DrainNode{Node: "n4", Drain: true})
	}
	return result, err
}

func (b *buggyPoolLeader) discardMachinesThatAreDown(ctx context.Context) {
	s := b.State()
	for id, m := range s.PoolMachines.All() {
		if s.IsMachineDown(m) {
			_, _ = b.Cluster.Propose(ctx, fsm.DiscardPoolMachine{ID: id})
		}
	}
}

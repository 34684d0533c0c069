package cluster

import (
	"context"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// A node that has never been at [fsm.OldestLevel] stops when it meets a running member that does not allow that level.
// Otherwise a rolling upgrade from an older release would end with a level that the old binary cannot open. See ADR 146.

// hasOldDirectory reports whether the data directory is that of a member below [fsm.OldestLevel].
func (p *presence) hasOldDirectory() bool { return p.self.identity().Cluster != "" && !p.hasHadLevel() }

// hasHadLevel reports whether this process or an earlier one has been at [fsm.OldestLevel].
func (p *presence) hasHadLevel() bool {
	return p.HasLevel() || p.self.identity().Level >= p.oldestLevel
}

// awaitContact waits until a node with an old directory knows another node, for as long as the others need to dial it.
// The first node of a cluster has no join peers, and learns of the others only in this way.
func (p *presence) awaitContact(ctx context.Context) error {
	if !p.hasOldDirectory() {
		return nil
	}

	p.log.Info("checking for members of an older release before opening the Raft log")
	limited, cancel := context.WithTimeout(ctx, p.cfg.Timing.Rejoin*3/2)
	defer cancel()

	for p.dir.alone() && async.Sleep(limited, p.cfg.Timing.Rejoin/8) {
		if err := p.gossip.joinOnce(limited, p.gossip.join); err != nil {
			return err
		}
	}
	return nil
}

// checkMembers returns an error if this node must not take part in Raft, or if ctx ends before that is known.
func (p *presence) checkMembers(ctx context.Context) error {
	if p.hasHadLevel() {
		return nil
	}

	var old []string
	for _, row := range p.dir.all() {
		if row.Cluster != "" && row.Level < p.oldestLevel {
			old = append(old, row.Name)
		}
	}
	running := selectNodes(ctx, &p.wg, old, func(name string) bool { return p.runsOldProcess(ctx, name) })
	if len(running) == 0 {
		return ctx.Err()
	}

	names := strings.Join(running, ", ")
	return fsm.Errorf(fsm.Conflict, "node", p.cfg.Name, "cannot share a cluster with %s: every node must run release %s or later, and hold no feature level below %d",
		names, fsm.OldestRelease, fsm.OldestLevel).
		WithHint("if the other nodes run this version already, upgrade or stop %s; otherwise stop all nodes, then start them all with this version; "+
			"to avoid downtime, put the old binary back, and first upgrade every node to %s, without --hold-feature-level; see docs/upgrading.md", names, fsm.OldestRelease)
}

// runsOldProcess dials a node, and reports whether the process that responds has announced a level below
// [fsm.OldestLevel]. Gossip's status is not enough, because it outlasts a stop.
func (p *presence) runsOldProcess(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, startJoinWait)
	defer cancel()

	row, _ := p.dir.get(name)
	hello, err := p.port.Probe(ctx, row.Peer, name)
	return err == nil && hello.Inc == row.Inc && row.Level < p.oldestLevel
}

// watchMembers repeats checkMembers, for an old member that appears after the start. Until the level
// rises, Raft writes only what the old binary can read.
func (p *presence) watchMembers(ctx context.Context) {
	for !p.hasHadLevel() && async.Sleep(ctx, p.cfg.Timing.Reconcile) {
		err := p.checkMembers(ctx)
		if err != nil && ctx.Err() == nil {
			p.fail(err)
			return
		}
	}
}

// selectNodes tests all nodes at the same time, and returns those that pass before ctx ends, sorted.
func selectNodes(ctx context.Context, g *async.Group, nodes []string, passes func(node string) bool) []string {
	passed := askAll(ctx, g, nodes, func(node string) string {
		if !passes(node) {
			return ""
		}
		return node
	})
	return without(slices.Sorted(passed), "")
}

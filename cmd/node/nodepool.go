package node

import (
	"context"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/pool/nodepool"
)

// handOverEvery is how often a pool's node that leads without a provider looks for another leader.
const handOverEvery = 5 * time.Second

// newNodePools registers the leader's task that runs node pools.
func (n *Node) newNodePools() error {
	loop := &nodepool.Loop{
		Cluster: n.view(), Members: poolMembers{n.cluster}, Provider: n.cfg.PoolProvider(),
		Version: n.row.Version, Metrics: nodepool.NewMetrics(n.cluster.State), Log: n.log,
		HasLosses: func(ctx context.Context, node string) bool {
			report := n.diagnostics.reports.Recent(ctx)[node]
			return len(report.Losses) > 0 || len(report.LostKeys) > 0
		},
	}
	if n.store != nil {
		loop.Memory = n.store
	}

	n.cluster.WhileLeader("node pools", loop.Run)
	if loop.Provider == nil {
		n.cluster.WhileLeader("leave leadership to a provider", func(ctx context.Context, _ uint64) error {
			return handOverFromPoolNode(ctx, n.cluster, n.cfg.Name)
		})
	}
	n.components.add(component{name: "node pools", metrics: []prometheus.Collector{loop.Metrics}})
	return nil
}

// handOverFromPoolNode passes the leadership from a pool's node, which has no provider, to a voter that was installed by hand.
func handOverFromPoolNode(ctx context.Context, c *cluster.Cluster, node string) error {
	for c.State().PoolMachines.Has(node) && async.Sleep(ctx, handOverEvery) {
		for _, m := range c.Status().Members {
			if m.Role == cluster.RoleVoter && m.Problem == "" && !c.State().PoolMachines.Has(m.Name) {
				return c.TransferLeadership(ctx, m.Name)
			}
		}
	}
	return nil
}

// poolMembers implements [nodepool.Members].
type poolMembers struct{ *cluster.Cluster }

// IsServer implements [nodepool.Members].
func (c poolMembers) IsServer(node string) bool {
	return slices.ContainsFunc(c.Status().Members, func(m cluster.Member) bool { return m.Name == node })
}

// VoterProblems implements [nodepool.Members].
func (c poolMembers) VoterProblems() (problems []string) {
	for _, m := range c.Status().Members {
		if m.Problem != "" {
			problems = append(problems, m.Name+" "+m.Problem)
		}
	}
	return problems
}

// Invite implements [nodepool.Members]. A machine can join through any voter, because the leader may be gone when it has booted.
func (c poolMembers) Invite(ctx context.Context, id string, ttl time.Duration) (nodepool.Invitation, error) {
	secret, cmd, err := c.PrepareInvitation(ctx, id, fsm.Duration(ttl))
	if err != nil {
		return nodepool.Invitation{}, err
	}

	own, _ := c.Addrs()
	invitation := nodepool.Invitation{Command: cmd, Text: secret.Text() + "@" + own}
	for _, m := range c.Status().Members {
		if m.Role == cluster.RoleVoter && m.Peer != "" {
			invitation.Join = append(invitation.Join, m.Peer)
		}
	}
	return invitation, nil
}

// Alive implements [nodepool.Members]. It asks nobody: waiting for a dead node would hold up all pools.
func (c poolMembers) Alive(node string) bool {
	return seemsAlive(c.State(), c.Status().Members, node)
}

// seemsAlive judges a node by the membership. One of which a new leader has not heard yet is not suspected,
// unless it is down: nobody gossips about a dead process.
func seemsAlive(s *fsm.State, members []cluster.Member, node string) bool {
	k := slices.IndexFunc(members, func(m cluster.Member) bool { return m.Name == node })
	if k >= 0 && members[k].Status == cluster.StatusAlive {
		return true
	}

	isUnheardOf := k < 0 || (members[k].Status == cluster.StatusSuspect && members[k].LastContactMs < 0)
	n, exists := s.Nodes.Get(node)
	return isUnheardOf && exists && n.State != fsm.NodeStateDown
}

package cluster

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
)

// PrepareInvitation returns an invitation for one use, and the command that opens it. It proposes nothing.
func (c *Cluster) PrepareInvitation(ctx context.Context, id string, ttl fsm.Duration) (peer.Invitation, fsm.CreateInvitation, error) {
	if !c.Closed() {
		return peer.Invitation{}, fsm.CreateInvitation{}, fsm.Errorf(fsm.Conflict, "", "", "the cluster has no cluster key, so it cannot invite machines")
	}
	key, _, err := c.roster.newestKey(ctx)
	if err != nil {
		return peer.Invitation{}, fsm.CreateInvitation{}, err
	}

	invitation := peer.NewInvitation(key.Secret.Public())
	cmd := fsm.CreateInvitation{ID: id, Key: invitation.Secret.Public(), Uses: 1, TTL: ttl}
	cmd.Signature = key.Secret.Sign(cmd.Signed())
	return invitation, cmd, nil
}

// NeededVoters returns the nodes of pools without which fewer than three healthy voters would remain.
// If there are fewer already, it adds the sick voters that are alive: nothing replaces them, so their removal would be refused.
func (c *Cluster) NeededVoters() []string {
	s := c.State()
	missing := min(minVoters, c.cfg.MaxVoters)

	var staying, leaving, sick []string
	for _, m := range c.Status().Members {
		machine, isInPool := s.PoolMachines.Get(m.Name)
		switch {
		case m.Role != RoleVoter || m.Status != StatusAlive:
		case m.Problem != "":
			if isInPool && machine.State != fsm.PoolMachineDeleting {
				sick = append(sick, m.Name)
			}
		case !isInPool:
			missing--
		case machine.State == fsm.PoolMachineJoined:
			staying = append(staying, m.Name)
		default:
			leaving = append(leaving, m.Name)
		}
	}

	slices.Sort(staying)
	slices.Sort(leaving)
	slices.Sort(sick)
	voters := slices.Concat(staying, leaving, sick)
	return voters[:min(len(voters), max(missing, 0))]
}

// RemovePoolNode removes the node of a machine that its pool is deleting. Unlike other removals it does not renew the
// cluster key, which would void the invitations of machines on their way; see [Cluster.RenewOwedKey]. It runs on the
// leader, which hands over its leadership if it is that node.
func (c *Cluster) RemovePoolNode(ctx context.Context, name string) error {
	s := c.State()
	m, err := s.PoolMachines.Lookup(name)
	if err != nil {
		return err
	}

	obstacle := s.RemovalObstacle(m)
	voters := c.consensus.servers().voters()
	isOneOfTooFew := !m.Discarded && slices.Contains(voters, name) && len(voters) <= min(minVoters, c.cfg.MaxVoters)
	if isOneOfTooFew || slices.Contains(c.NeededVoters(), name) {
		obstacle = "the quorum needs its vote" + c.listProblems()
	}
	if obstacle != "" {
		return fsm.Errorf(fsm.Conflict, "node", name, "cannot be removed: %s", obstacle)
	}

	if name == c.cfg.Name {
		return c.members.stepDownToLeave(ctx)
	}
	return c.members.removeHere(ctx, fsm.RemoveNode{Node: name, ByPool: true}, mustBeHealthy)
}

// listProblems returns the problems of the voters as the end of a sentence, or "".
func (c *Cluster) listProblems() (text string) {
	for _, m := range c.Status().Members {
		if m.Problem != "" {
			text += "; " + m.Name + " " + m.Problem
		}
	}
	return text
}

// RenewOwedKey replaces the cluster key, unless that would void an invitation which is still needed. It runs on the leader.
func (c *Cluster) RenewOwedKey(ctx context.Context) error {
	before, s, err := c.roster.newestKey(ctx)
	if err != nil {
		return err
	}
	for _, name := range c.consensus.servers().names() {
		if !s.Members.Has(name) {
			return fsm.Errorf(fsm.Conflict, "node", name, "would not receive a new cluster key, because its node key is not known yet")
		}
	}

	cmd, err := c.nextKey(s, before.Secret, "", false)
	if err != nil {
		return err
	}
	cmd.SparesInvitations = true
	return record(ctx, c.writes, cmd)
}

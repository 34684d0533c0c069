package fsm

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm/frozen"
)

// This file has what the commands about nodes and members do for a node that is a pool's machine.

// IsCondemned reports whether a name is that of a machine which is being deleted or was deleted.
func (s *State) IsCondemned(name string) bool {
	m, exists := s.PoolMachines.Get(name)
	return exists && (m.State == PoolMachineDeleting || m.State == PoolMachineDeleted)
}

func (s *State) checkNotCondemned(name string) error {
	if !s.IsCondemned(name) {
		return nil
	}
	return Errorf(Conflict, "node", name, "is a machine that its pool is deleting").WithHint("see: paceline pool list")
}

// BarsVote reports whether a node is a pool's machine that must not become a voter.
func (s *State) BarsVote(name string) bool {
	m, exists := s.PoolMachines.Get(name)
	if !exists {
		return false
	}
	p, hasPool := s.NodePools.Get(m.Pool)
	return !hasPool || !p.Voters || m.State != PoolMachineJoined
}

// checkMachineName lets only a pool's machine itself become a member under its ID. invitation is nil for a node
// that has the cluster key.
func (s *State) checkMachineName(n NewMember, invitation *Invitation) error {
	if invitation != nil && invitation.Node != "" && invitation.Node != n.Node {
		return Errorf(Conflict, "invitation", invitation.ID, "is only for the node %s", invitation.Node).WithHint(inviteAgain)
	}
	if !s.PoolMachines.Has(n.Node) {
		return nil
	}
	if err := s.checkNotCondemned(n.Node); err != nil {
		return err
	}

	member, isMember := s.Members.Get(n.Node)
	if (isMember && bytes.Equal(member.Key, n.Key)) || (invitation != nil && invitation.Node == n.Node) {
		return nil
	}
	return Errorf(Conflict, "node", n.Node, "is the name of a pool's machine").WithHint("give this node a different --name")
}

// noteMachineJoined follows the registration of a node.
func (tx *Tx) noteMachineJoined(n *Node) {
	m, exists := tx.PoolMachines.Get(n.Name)
	if !exists || !m.IsOnItsWay() {
		return
	}

	tx.dropInvitations(func(i *Invitation) bool { return i.Node == m.ID })
	m = tx.edit(&tx.State.PoolMachines, m, func(m *PoolMachine) {
		m.State, m.Reason, m.Error, m.Confirmed = PoolMachineJoined, "", "", true
		m.Since, m.JoinedAt = tx.Meta.Time, tx.Meta.Time
	})

	p, hasPool := tx.NodePools.Get(m.Pool)
	if !hasPool {
		return
	}
	tx.edit(&tx.State.NodePools, p, func(p *NodePool) {
		took := Duration(m.JoinedAt.Sub(m.RequestedAt))
		p.Status.JoinTime = Duration(((p.Status.JoinTime.Or(took.Std()) + took) / 2).Std().Round(time.Millisecond))

		p.Status.Backoffs = maps.Clone(p.Status.Backoffs)
		delete(p.Status.Backoffs, m.Zone)
		if len(p.Status.Backoffs) == 0 {
			p.Status.Backoffs = nil
		}

		if mismatch := p.mismatch(m, n); mismatch != "" {
			p.Status.Mismatch = clipText(mismatch, maxReason)
		}
	})
}

// mismatch says how a new node offers less than its pool has planned with, or "".
func (p *NodePool) mismatch(m *PoolMachine, n *Node) string {
	switch {
	case millicores(n.Resources.CPU) < millicores(p.Resources.CPU):
		return fmt.Sprintf("node %s has %.4g cores, not %.4g", n.Name, n.Resources.CPU, p.Resources.CPU)
	case n.Resources.MemoryMiB < p.Resources.MemoryMiB:
		return fmt.Sprintf("node %s has %d MiB of memory, not %d", n.Name, n.Resources.MemoryMiB, p.Resources.MemoryMiB)
	case m.Zone != "" && n.Zone != m.Zone:
		return frozen.Sprintf("node %s is in zone %q, not %q", n.Name, n.Zone, m.Zone)
	}

	for _, key := range sortedKeys(p.Labels) {
		if value, has := n.Labels[key]; !has || value != p.Labels[key] {
			return frozen.Sprintf("node %s lacks the label %q", n.Name, key+"="+p.Labels[key])
		}
	}
	return ""
}

// undrainByUser lets a pool keep a node that a user undrains, unless it is too late for that.
func (tx *Tx) undrainByUser(node string) error {
	if err := tx.checkNotCondemned(node); err != nil {
		return err
	}
	if m, exists := tx.PoolMachines.Get(node); exists && m.State == PoolMachineDraining {
		tx.moveMachine(m, PoolMachineJoined, "")
	}
	return nil
}

// DataOn says which data a node's disk holds that the cluster may need, or "".
func (s *State) DataOn(node string) string {
	for _, vs := range s.VolumeSets.All() {
		hasCopy := slices.ContainsFunc(vs.Copies, func(c VolumeCopy) bool { return c.Node == node && !c.Deleting })
		if vs.Node == node || (vs.Move != nil && vs.Move.To == node) || hasCopy {
			return "it has a volume of group " + vs.Group + ", or a copy of one"
		}
	}

	if s.hasLastArtifactCopy(node) {
		return "it has the last copy of an artifact"
	}

	store, hasStore := s.StoreOn(node)
	if !hasStore {
		return ""
	}
	n, exists := s.Nodes.Get(node)
	isDown := !exists || n.State == NodeStateDown

	for _, row := range s.Replicas.All() {
		k, _ := s.Keyspaces.Get(row.Keyspace)
		if k.InMemory && isDown {
			continue
		}
		if k.Multi() && isDown {
			return "it may have writes to keyspace " + k.Name + " that no other node has"
		}

		for _, r := range row.Shards {
			if r.unknown() || slices.Contains(r.InSync, store.Number) || (!isDown && slices.Contains(r.Target, node)) {
				return "it has replicas of " + k.Title()
			}
		}
	}
	return ""
}

// hasLastArtifactCopy reports whether a node has an artifact that no other ready node has.
func (s *State) hasLastArtifactCopy(node string) bool {
	stays := func(other string) bool {
		n, exists := s.Nodes.Get(other)
		return other != node && exists && n.State == NodeStateReady
	}
	_, found := find(&s.Artifacts, func(a *Artifact) bool {
		return slices.Contains(a.Nodes, node) && !slices.ContainsFunc(a.Nodes, stays)
	})
	return found
}

// workOn says which instance or run has not ended on a node, or "". A retained instance does not count: its
// replacement may need the machine that takes this one's place.
func (s *State) workOn(node string) string {
	for _, i := range s.Instances.All() {
		if i.Node == node && !i.State.Terminal() && !s.IsRetained(i) {
			return "it has an instance of group " + i.Group
		}
	}
	for _, r := range s.Runs.All() {
		if r.Node == node && !r.State.Terminal() {
			return "it has a run of group " + r.Group
		}
	}
	return ""
}

// IsMachineDown reports whether a machine that has joined has a node that is down, or none any more.
func (s *State) IsMachineDown(m *PoolMachine) bool {
	if m.State != PoolMachineJoined && m.State != PoolMachineDraining {
		return false
	}
	n, exists := s.Nodes.Get(m.ID)
	return !exists || n.State == NodeStateDown
}

// DeletionObstacle says why a pool may not begin to delete a machine, or "". gone says that the provider no longer
// lists it.
func (s *State) DeletionObstacle(m *PoolMachine, gone bool) string {
	if m.State != PoolMachineJoined && m.State != PoolMachineDraining {
		return ""
	}

	isDown := s.IsMachineDown(m)
	switch {
	case !s.Nodes.Has(m.ID):
		return "its node was removed while it held data"
	case !isDown && m.State != PoolMachineDraining:
		return "it is not draining"
	case isDown && !gone && s.countMachines(m.Pool, s.IsMachineDown) > 1:
		return "several nodes of the pool are down"
	}

	if data := s.DataOn(m.ID); data != "" {
		return data
	}
	return s.workOn(m.ID)
}

// RemovalObstacle says why the node of a machine that is being deleted must stay for now, or "".
func (s *State) RemovalObstacle(m *PoolMachine) string {
	p, hasPool := s.NodePools.Get(m.Pool)
	switch {
	case m.State != PoolMachineDeleting:
		return "its machine is not being deleted"
	case hasPool && p.Suspended:
		return "its pool is suspended"
	case m.Discarded || !s.Nodes.Has(m.ID):
		return ""
	}
	return s.DataOn(m.ID)
}

// noteMachineRemoved precedes the removal of a node. If a user removes one that holds data, its machine is kept
// until an admin discards it.
func (tx *Tx) noteMachineRemoved(c RemoveNode) error {
	m, exists := tx.PoolMachines.Get(c.Node)
	switch {
	case !exists && c.ByPool:
		return Errorf(Conflict, "node", c.Node, "belongs to no pool")
	case !exists:
	case c.ByPool:
		if obstacle := tx.RemovalObstacle(m); obstacle != "" {
			return Errorf(Conflict, "node", c.Node, "cannot be removed: %s", obstacle)
		}
		tx.dropPoolMember(c.Node)
	case tx.Nodes.Has(c.Node) && !tx.IsCondemned(c.Node) && tx.DataOn(c.Node) == "":
		tx.condemn(m, "its node was removed")
	case m.State == PoolMachineDeleting && !m.Discarded && tx.Nodes.Has(c.Node) && tx.DataOn(c.Node) != "":
		tx.moveMachine(m, PoolMachineJoined, "its node was removed while it held data")
	}
	return nil
}

// dropPoolMember ends a membership without renewing the cluster key, which would void all open invitations.
// The leader renews the key later.
func (tx *Tx) dropPoolMember(name string) {
	if !tx.Members.Has(name) {
		return
	}
	tx.del(&tx.State.Members, name)

	if tx.KeyRenewalOwedSince().IsZero() {
		tx.setKeyRenewalOwed(tx.Meta.Time)
	}
}

// KeyRenewalOwedSince returns when a pool first removed a node that has the current cluster key; zero if none has.
func (s *State) KeyRenewalOwedSince() time.Time {
	info, exists := s.Clusters.Get(clusterKey)
	if !exists {
		return time.Time{}
	}
	return info.KeyRenewalOwed
}

func (tx *Tx) setKeyRenewalOwed(since time.Time) {
	info, exists := tx.Clusters.Get(clusterKey)
	if exists && !info.KeyRenewalOwed.Equal(since) {
		tx.edit(&tx.State.Clusters, info, func(info *ClusterInfo) { info.KeyRenewalOwed = since })
	}
}

// InvitationsLeft returns how many more invitations the cluster accepts.
func (s *State) InvitationsLeft(now time.Time) int {
	left := maxInvitations
	for _, i := range s.Invitations.All() {
		if !i.expired(now) {
			left--
		}
	}
	return left
}

// maxKeyRenewalDelay is how long invitations may put off the renewal that a pool's removal has made due.
const maxKeyRenewalDelay = 24 * time.Hour

// HasOpenInvitation reports whether an invitation that is still needed puts off the renewal of the cluster key,
// which would void it.
func (s *State) HasOpenInvitation(now time.Time) bool {
	owed := s.KeyRenewalOwedSince()
	if !owed.IsZero() && now.Sub(owed) > maxKeyRenewalDelay {
		return false
	}

	_, found := find(&s.Invitations, func(i *Invitation) bool {
		return i.ID != KeyFileInvitation && !i.expired(now) && (len(i.UsedBy) < i.Uses || i.Node != "")
	})
	return found
}

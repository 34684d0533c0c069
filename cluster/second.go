package cluster

import "github.com/pacelinehq/paceline/fsm"

// SecondCluster returns why this node does not serve if it seems to have lost its data directory and founded a second
// cluster; otherwise nil. Its empty state would be a wrong response to everything, and writes would split the data.
//
// The evidence is that another cluster keeps connecting. Anybody can forge that, so it counts only on a founder that has
// never had a peer and stores nothing of its users.
func (c *Cluster) SecondCluster() error {
	if !c.isEmptyFounder() || c.foreign.isAcknowledged.Load() || !c.foreign.canTell() {
		return nil
	}

	visitors := c.foreign.visitors()
	if len(visitors) == 0 {
		return nil
	}
	return fsm.Errorf(fsm.Unavailable, "node", c.cfg.Name, "does not serve: it has founded an empty cluster, and another cluster keeps connecting to it from %s", visitors[0].Address).
		WithHint("%s", c.secondClusterHint())
}

func (c *Cluster) secondClusterHint() string {
	return "if it has lost its data directory: " + rejoinSteps +
		". If a new cluster is intended, as for a restore, stop the old nodes, or run: paceline node acknowledge " + c.cfg.Name
}

// isEmptyFounder reports whether this node has founded a cluster that has nothing but itself. Requests call it, so the
// cheap tests come first.
func (c *Cluster) isEmptyFounder() bool {
	if len(c.cfg.Join) > 0 || !c.reads.Confirmed() { // before that, the state may be empty because it is not loaded
		return false
	}

	s := c.State()
	return !hasUserData(s) && s.RemovedNodes.Len() == 0 && len(c.keyring.raft.servers().names()) == 1
}

// hasUserData reports whether users have stored anything but tokens and invitations. Policies and crons need a group.
func hasUserData(s *fsm.State) bool {
	workloads := s.Templates.Len() + s.Groups.Len() + s.Artifacts.Len()
	data := s.Keyspaces.Len() + s.Secrets.Len() + s.VolumeSets.Len()
	settings := s.Notifiers.Len() + s.NodePools.Len() + s.BackupSchedules.Len() + s.ACMESettings.Len()
	return workloads+data+settings > 0 || s.Restoring() != nil
}

// AcknowledgeSecondCluster makes a node that [Cluster.SecondCluster] has stopped serve until it restarts, and reports whether
// it was stopped.
func (c *Cluster) AcknowledgeSecondCluster() bool {
	if c.SecondCluster() == nil {
		return false
	}

	c.foreign.isAcknowledged.Store(true)
	return true
}

// Confirmed reports whether this node has caught up with a leader since it started, and is no [Cluster.SecondCluster].
// Otherwise, a row that is missing here may exist.
func (c *Cluster) Confirmed() bool { return c.reads.Confirmed() && c.SecondCluster() == nil }

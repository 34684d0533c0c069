package fsm

// OutgoingInstances returns the IDs of a group's running instances that will stop as soon as they are replaced: because
// of a rollout, a node drain, the group's node labels or rebalancing. Shards and sessions avoid them.
func (s *State) OutgoingInstances(group string) map[string]bool {
	g, exists := s.Groups.Get(group)
	if !exists {
		return nil
	}

	outgoing := map[string]bool{}
	isReplacing := s.ActiveRollout(group).isReplacing()
	for id, i := range s.InstancesOf(group) {
		if i.State != Running {
			continue
		}

		n, hasNode := s.Nodes.Get(i.Node)
		isOnDrainedNode := hasNode && n.Drained()
		isOutdated := isReplacing && i.Release() != g.Release()
		if isOnDrainedNode || isOutdated || s.IsMisplaced(g, i) {
			outgoing[id] = true
		}
		if i.Moves != "" && i.Serves() {
			outgoing[i.Moves] = true
		}
	}
	return outgoing
}

// outgoingVersion changes whenever [State.OutgoingInstances] may return something else for the same instances.
func (s *State) outgoingVersion() uint64 {
	return s.Groups.Digest() + s.Rollouts.Digest() + s.Nodes.Digest() + s.VolumeSets.Digest() + uint64(s.Level())
}

// isReplacing reports whether a rollout is stopping instances of other releases. One that waits for a person may keep
// them for days, and while one splits the traffic, its shares decide.
func (r *Rollout) isReplacing() bool {
	return r != nil && r.State != RolloutPaused && !r.NeedsPerson() && r.trafficSplit().IsZero()
}

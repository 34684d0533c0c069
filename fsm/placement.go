package fsm

// Allows reports whether a node is in one of the group's zones and has all of its node labels.
// It does not look at the node's state, drivers or free capacity.
func (g *Group) Allows(n *Node) bool {
	if !g.InZone(n.Zone) {
		return false
	}

	for _, key := range sortedKeys(g.NodeLabels) {
		value, has := n.Labels[key]
		if !has || value != g.NodeLabels[key] {
			return false
		}
	}
	return true
}

func (g *Group) validatePlacement(f *fieldErrors) {
	f.labels("nodeLabels", g.NodeLabels)
}

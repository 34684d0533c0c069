package store

import (
	"cmp"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// nearest returns a node that has a shard: this one, those of its zone, the others, and last those that are down. Each further attempt
// goes to the next; "" stands for none.
func (s *Store) nearest(st *fsm.State, row fsm.Replicas, tried int) string {
	own, _ := st.Nodes.Get(s.cfg.Node)
	distance := func(name string) int {
		n, has := st.Nodes.Get(name)
		switch {
		case name == s.cfg.Node:
			return 0
		case !has || n.State == fsm.NodeStateDown:
			return 3
		case own != nil && own.Zone != "" && n.Zone == own.Zone:
			return 1
		}
		return 2
	}
	var nodes []string
	for _, store := range row.InSync {
		if node := st.NodeWith(store); node != "" {
			nodes = append(nodes, node)
		}
	}
	if len(nodes) == 0 {
		return ""
	}
	slices.SortStableFunc(nodes, func(a, b string) int { return cmp.Compare(distance(a), distance(b)) })
	return nodes[tried%len(nodes)]
}

// offered refuses requests that only a shard with a leader can carry out.
func offered(k *fsm.Keyspace, list []*request) error {
	if k.Multi() && slices.ContainsFunc(list, func(r *request) bool { return r.condition != nil }) {
		return errNotOffered(k, "conditional requests")
	}
	return checkDurable(k, list)
}

func errNotOffered(k *fsm.Keyspace, what string) error {
	return fsm.Errorf(fsm.NotOffered, "keyspace", k.Name, "accepts writes on every replica, so it does not support %s", what).
		WithHint("use a keyspace with --replication primary")
}

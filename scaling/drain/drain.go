// Package drain previews what draining a node would move: the instances of
// groups and the replicas of shards. It runs the planners of packages scaling and
// sharding on a state in which the node is draining, and changes nothing.
package drain

import (
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/sharding"
)

// Preview returns what would move if a node were drained now. Nodes that isAlive
// knows to be dead get no instances.
func Preview(s *fsm.State, node string, now time.Time, isAlive func(node string) (alive, known bool)) ([]client.DrainMove, error) {
	silent := map[string]string{}
	for name := range s.Nodes.All() {
		if alive, known := isAlive(name); known && !alive {
			silent[name] = "does not respond"
		}
	}
	groups, err := scaling.PreviewDrain(s, node, now, silent)
	if err != nil {
		return nil, err
	}
	moves := []client.DrainMove{}
	for _, m := range groups {
		moves = append(moves, client.DrainMove{Kind: "group", Name: m.Group, Count: m.Count, To: m.To, Stay: m.Stay, End: m.End, Reason: m.Reason})
	}
	for _, title := range s.VolumesOn(node) {
		reason := fmt.Sprintf("a drain moves no volume; to move it: paceline volume move %s NODE", title)
		moves = append(moves, client.DrainMove{Kind: "volume", Name: title, Count: 1, To: map[string]int{}, Stay: 1, Reason: reason})
	}

	if s, err = s.Suppose(now, fsm.DrainNode{Node: node, Drain: true}); err != nil {
		return nil, err
	}
	for _, k := range s.ListedKeyspaces() {
		m := client.DrainMove{Kind: "keyspace", Name: k.Name, To: map[string]int{}}
		addCopies(&m, s, k, node, now)
		if target, isResharding := s.ReshardTarget(k); isResharding {
			addCopies(&m, s, target, node, now)
		}
		if m.Count > 0 {
			moves = append(moves, m)
		}
	}
	return moves, nil
}

// addCopies counts what becomes of a keyspace's shard copies on a node that the state shows as draining.
func addCopies(m *client.DrainMove, s *fsm.State, k *fsm.Keyspace, node string, now time.Time) {
	rows := s.ReplicasOf(k.Name)
	if len(rows) == 0 { // instances own its shards
		return
	}
	plans, _ := sharding.PlanReplicas(s, k, now)
	planned := slices.Clone(rows)
	for _, p := range plans {
		planned[p.Shard].Target = p.Target
	}
	for shard, row := range rows {
		var holders []string
		for _, store := range row.InSync {
			holders = append(holders, s.NodeWith(store))
		}
		if slices.Contains(row.Target, node) { // otherwise the move has begun
			holders = row.Target
		}
		if !slices.Contains(holders, node) {
			continue
		}
		m.Count++
		target := planned[shard].Target
		switch added := slices.IndexFunc(target, func(name string) bool { return !slices.Contains(holders, name) }); {
		case slices.Contains(target, node):
			m.Stay, m.Reason = m.Stay+1, whyStays(k, target, node)
		case added >= 0:
			m.To[target[added]]++
		case len(target) < k.Replicas:
			m.End, m.Reason = m.End+1, "no other node can hold a replica, so these shards lose one replica"
		default: // its replacement is in sync already
			m.Count--
		}
	}
}

// whyStays says why a draining node remains in a shard's target.
func whyStays(k *fsm.Keyspace, target []string, node string) string {
	switch {
	case target[0] == node || len(target) == 1:
		return "no other node can store data"
	case len(target) <= k.MinInSync:
		return fmt.Sprintf("writes need %d replicas in sync, and there are too few other nodes", k.MinInSync)
	}
	return "no other node can take these replicas; the node keeps them, and others lead the shards"
}

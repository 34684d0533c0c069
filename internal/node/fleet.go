package node

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/sharding"
)

// callChecks asks a node for the last health checks of an instance; the request is its id.
const callChecks = "checks"

// checksTimeout bounds that call, so that a page hears of a frozen node before it gives up on this one.
const checksTimeout = 2 * time.Second

// Checks implements [httpapi.Fleet].
func (n *Node) Checks(ctx context.Context, i *fsm.Instance) (list []client.CheckResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, checksTimeout)
	defer cancel()
	answer, err := n.cluster.Call(ctx, i.Node, callChecks, []byte(i.ID))
	var refusal *fsm.Error
	switch {
	case errors.As(err, &refusal) && refusal.Noun == "method" && refusal.Kind == fsm.Unavailable:
		return nil, fsm.Errorf(fsm.Conflict, "node", i.Node, "has a version that keeps no history of health checks").WithHint("upgrade it")
	case err != nil:
		return nil, fsm.Errorf(fsm.Unavailable, "instance", i.ID, "has its health checks on node %s, which does not answer: %v", i.Node, err)
	}
	err = json.Unmarshal(answer, &list)
	return list, err
}

func (n *Node) serveChecks(_ context.Context, id []byte) ([]byte, error) {
	list := []client.CheckResult{}
	for _, r := range slices.Backward(n.agent.Checks(string(id))) {
		list = append(list, client.CheckResult{At: r.At.UTC(), TookMs: float64(r.Took.Microseconds()) / 1000, Problem: r.Problem})
	}
	return json.Marshal(list)
}

// PreviewDrain implements [httpapi.Fleet].
func (n *Node) PreviewDrain(s *fsm.State, node string) ([]client.DrainMove, error) {
	now, silent := n.cluster.Now(), map[string]string{}
	for name := range s.Nodes.All() {
		if alive, known := n.cluster.Alive(name); known && !alive {
			silent[name] = "does not answer"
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
	if s, err = s.Suppose(now, fsm.DrainNode{Node: node, Drain: true}); err != nil {
		return nil, err
	}
	for _, k := range s.Keyspaces.All() {
		if m := previewCopies(s, k, node, now); m.Count > 0 {
			moves = append(moves, m)
		}
	}
	return moves, nil
}

// previewCopies returns what becomes of a keyspace's shard copies on a node that the state shows as draining.
func previewCopies(s *fsm.State, k *fsm.Keyspace, node string, now time.Time) client.DrainMove {
	m := client.DrainMove{Kind: "keyspace", Name: k.Name, To: map[string]int{}}
	rows := s.ReplicasOf(k.Name)
	if len(rows) == 0 { // instances own its shards
		return m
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
			m.Stay, m.Reason = m.Stay+1, "no other node can keep data"
		case added >= 0:
			m.To[target[added]]++
		case len(target) < k.Replicas:
			m.End, m.Reason = m.End+1, "no other node can take a copy, so these shards have one copy fewer"
		default: // its replacement is in sync already
			m.Count--
		}
	}
	return m
}

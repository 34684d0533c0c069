package node

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/scaling"
)

// status describes the cluster in the API's words.
func (n *Node) status() client.ClusterStatus {
	st := n.cluster.Status()
	out := client.ClusterStatus{
		ID: st.ClusterID, Leader: st.Leader, Term: st.Term, Index: st.Index, Problem: st.Problem,
		Members:  make([]client.Member, len(st.Members)),
		Quorum:   client.Quorum(st.Quorum),
		Insecure: n.insecure(),

		FeatureLevel: n.cluster.State().Level(),
	}
	out.Problem = cmp.Or(out.Problem, st.DigestAlarm)
	if out.Problem == "" {
		out.Problem = diskProblem(n.conditions())
	}
	for k, m := range st.Members {
		out.Members[k] = client.Member{
			Name: m.Name, Role: m.Role, Status: string(m.Status), Zone: m.Zone, API: m.API, LastContactMs: m.LastContactMs,
			HeldFeatureLevel: m.HeldFeatureLevel, Problem: m.Problem,
		}
	}
	for _, f := range st.Foreign {
		out.Foreign = append(out.Foreign, client.ForeignPeer(f))
	}
	for name := range n.cluster.State().Members.All() {
		if !slices.ContainsFunc(out.Members, func(m client.Member) bool { return m.Name == name }) {
			out.Away = append(out.Away, name)
		}
	}
	return out
}

// insecure lists what strangers can do at this node, a sentence for each open door.
func (n *Node) insecure() (doors []string) {
	if n.cluster.HasKey() && !n.cluster.Closed() {
		doors = append(doors, "anyone who can reach the peer ports controls the cluster, until all nodes have the cluster key: "+cmp.Or(n.cluster.Missing(), "securing the cluster now"))
	} else if !n.cluster.HasKey() {
		doors = append(doors, "anyone who can reach the peer ports controls the cluster; see --cluster-key-file")
	}
	if !n.cluster.Closed() && n.cfg.TokenFile == "" && !config.IsLoopback(n.cfg.APIAddr) {
		doors = append(doors, "anyone who can reach the API controls the cluster; see --token-file")
	}
	switch n.cfg.OpenAPI {
	case config.OpenMachine:
		doors = append(doors, "any program on this machine controls the cluster, because --open-api is set")
	case config.OpenContainer:
		doors = append(doors, "any client on this container's networks controls the cluster, because --open-api is set")
	default: // with an open API, programs need no key
		doors = append(doors, n.exposedKeys()...)
	}
	return doors
}

// explain says in a sentence why a group is as it is.
func (n *Node) explain(group string) string { return n.explainGroup(group).Sentence }

func (n *Node) explainGroup(group string) diagnosis.Explanation {
	s := n.cluster.State()
	e, err := scaling.Explain(s, group, n.cluster.Now(), scaling.DefaultLimits(), n.remote.suspects.Of(s, group))
	if err != nil {
		return diagnosis.Explanation{}
	}

	parts := append([]string{e.Sentence}, n.remote.ports.Problems(s, group)...)
	if outlook := n.poolOutlook(s, group, e.Unplaced); outlook != "" {
		parts = append(parts, outlook)
	}
	return diagnosis.Explanation{Sentence: strings.Join(parts, "; "), Unplaced: e.Unplaced, Concentration: e.Concentration}
}

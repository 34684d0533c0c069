package clusterapi

import (
	"fmt"
	"net/http"
	"slices"
	"sync"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/internal/slowness"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func (h *Handlers) getDrainStatus(c *api.Call) error {
	s, n, err := api.StateWith(c, findNode)
	if err != nil {
		return err
	}
	d := drainProgress{state: s, node: n, explain: h.deps.Explain}
	d.slowNodes = sync.OnceValue(func() map[string]bool { return h.slowNodes(c) })
	return c.JSON(http.StatusOK, d.status())
}

// slowNodes returns the nodes whose replicas some store has lately found slow.
func (h *Handlers) slowNodes(c *api.Call) map[string]bool {
	slow := map[string]bool{}
	for _, report := range h.deps.Evidence(c.Ctx).Reports {
		if !report.IsRecent(c.Cluster().Now()) {
			continue
		}
		for node := range report.SlowReplicas {
			slow[node] = true
		}
	}
	return slow
}

// drainProgress finds what the drain of a node still waits for.
type drainProgress struct {
	state   *fsm.State
	node    *fsm.Node
	explain func(group string) string
	// slowNodes may ask other nodes, so it is called only when a replica is missing.
	slowNodes func() map[string]bool
}

func (d drainProgress) status() client.DrainStatus {
	out := client.DrainStatus{Node: d.node.Name, Drained: d.node.Drained(), Pending: []client.DrainPending{}}
	if !out.Drained {
		return out
	}

	for _, g := range d.state.Groups.All() {
		switch {
		case g.Set != "":
			out.Pending = append(out.Pending, d.ofMember(g)...)
		case d.state.VolumeNode(g.Name) != d.node.Name:
			out.Pending = append(out.Pending, d.ofGroup(g)...)
		}
	}
	for _, r := range d.state.Runs.All() {
		if r.Node == d.node.Name && !r.State.Terminal() {
			message := fmt.Sprintf("%s of group %s is still active on node %s", r.Title(), r.Group, r.Node)
			message += d.ownObstacle()
			out.Pending = append(out.Pending, client.DrainPending{Kind: "run", Name: r.Group, Count: 1, Message: message})
		}
	}
	for _, k := range d.state.Keyspaces.All() {
		out.Pending = append(out.Pending, d.ofKeyspace(k)...)
	}
	out.Done = len(out.Pending) == 0
	out.Staying = d.staying()
	return out
}

// staying returns the volumes on the node.
func (d drainProgress) staying() (list []client.DrainStaying) {
	for group, vs := range d.state.VolumeSets.All() {
		if vs.Node != d.node.Name {
			continue
		}

		for _, v := range vs.Volumes {
			title := vs.Title(v.Name)
			s := client.DrainStaying{Kind: "volume", Name: title, Message: fmt.Sprintf("volume %s stays on node %s", title, vs.Node)}
			s.Hint = fmt.Sprintf("to move it: paceline volume move %s NODE", title)

			switch g, exists := d.state.Groups.Get(group); {
			case !v.Attached || !exists:
			case g.Set != "":
				s.Message += fmt.Sprintf(", and member %s of set %s does not run while the node is drained", group, g.Set)
				s.Hint = d.state.DrainedMemberHint(g, vs.Node)
			default:
				s.Message += ", and so does group " + group
			}
			if vs.Move != nil {
				s.Hint = fmt.Sprintf("its move to node %s is not complete; see: paceline volume get %s", vs.Move.To, title)
			}
			list = append(list, s)
		}
	}
	return list
}

// ofGroup returns what a group waits for, if anything: its instances on the node, and then their replacements.
func (d drainProgress) ofGroup(g *fsm.Group) []client.DrainPending {
	since := d.node.Since // of a node that is down, when its instances were lost
	if d.node.Drain != nil && d.node.Drain.Since.Before(since) {
		since = d.node.Drain.Since
	}

	var living, active, ended, healthy int
	for _, i := range d.state.InstancesOf(g.Name) {
		switch {
		case i.Node != d.node.Name:
			if i.Serves() && !d.state.IsOnDownNode(i) {
				healthy++
			}
		case !i.State.Terminal():
			living++
			if i.State.Active() {
				active++
			}
		case !i.Since.Before(since):
			ended++
		}
	}

	p := client.DrainPending{Kind: "group", Name: g.Name, Hint: fmt.Sprintf("see: paceline group status %s", g.Name)}
	switch {
	case living > 0:
		p.Count = living
		p.Message = fmt.Sprintf("node %s still has %s of group %s", d.node.Name, format.Count(living, "instance"), g.Name)
	case ended > 0 && healthy < g.Wanted() && !g.Deleting && !g.EveryNode:
		p.Count = g.Wanted() - healthy
		p.Message = fmt.Sprintf("group %s has %d of %d instances healthy", g.Name, healthy, g.Wanted())
	default:
		return nil
	}

	if active > 0 && g.Desired > 0 && !g.Deleting && !g.EveryNode && d.otherNodes(g.Allows) == 0 {
		p.Blocked = true
		p.Message += ", and there is no other node for the group"
		p.Hint = "add a node with `paceline node invite`, or undrain one"
	} else {
		p.Message += api.Because(d.explain(g.Name))
	}

	if living > 0 {
		p.Message += d.ownObstacle()
	}
	return []client.DrainPending{p}
}

// ofMember returns what a member of a set waits for, if anything: its turn to stop, and then its replacement if another
// node can take it. A member that stays stopped holds up no drain.
func (d drainProgress) ofMember(g *fsm.Group) []client.DrainPending {
	hasVolumes := d.state.NeedsVolumes(g)
	isReplaced := !hasVolumes && d.state.FreeNodeFor(g) != ""
	for _, i := range d.state.InstancesOf(g.Name) {
		switch {
		case i.State.Terminal() || d.state.IsOnDownNode(i):
		case i.Node == d.node.Name:
			return []client.DrainPending{d.memberOnNode(g)}
		default:
			isReplaced = !hasVolumes
		}
	}

	if isReplaced {
		return d.ofGroup(g)
	}
	return nil
}

// memberOnNode describes a member that has yet to stop.
func (d drainProgress) memberOnNode(g *fsm.Group) client.DrainPending {
	message := fmt.Sprintf("node %s still has member %s of set %s", d.node.Name, g.Name, g.Set)
	message += api.Because(d.explain(g.Name))
	return client.DrainPending{Kind: "group", Name: g.Name, Count: 1, Message: message + d.ownObstacle(), Hint: "see: paceline group status " + g.Name}
}

// ofKeyspace returns what a keyspace waits for, if anything: shards that need the node, and replicas that are being copied.
func (d drainProgress) ofKeyspace(k *fsm.Keyspace) []client.DrainPending {
	name := d.node.Name
	var held, copying int
	var isStuck bool
	involved := map[string]bool{name: true}
	for _, r := range d.state.ReplicasOf(k.Name) {
		var inSync []string
		for _, store := range r.InSync {
			inSync = append(inSync, d.state.NodeWith(store))
		}
		isMissing := func(node string) bool {
			return node != name && !slices.Contains(inSync, node) && !d.isLeftOut(k, r, node)
		}

		switch {
		case d.state.IsSpareReplica(k, r, name):
			continue
		case slices.Contains(inSync, name) || slices.Contains(r.Target, name):
			held++
			isStuck = isStuck || d.waitsForDamagedStore(k, r, inSync)
		case slices.ContainsFunc(r.Target, isMissing):
			copying++
		default:
			continue
		}

		for _, node := range r.Target {
			involved[node] = true
		}
	}

	p := client.DrainPending{Kind: "keyspace", Name: k.ListedName(), Count: held + copying, Hint: fmt.Sprintf("see: paceline keyspace status %s", k.ListedName())}
	others := d.otherNodes(d.hasStore)
	switch {
	case p.Count == 0:
		return nil
	case held == 0:
		p.Message = fmt.Sprintf("%s is copying %s", k.Title(), format.Count(copying, "shard"))
	case others < k.MinInSync:
		p.Blocked = true
		p.Message = fmt.Sprintf("the shards of %s cannot leave node %s: writes need %s in sync, and the cluster has %s for them",
			k.Title(), name, format.Count(k.MinInSync, "replica"), format.Count(others, "other node"))
		p.Hint = "add a node with `paceline node invite`, or undrain one"
		if others > 0 {
			p.Hint += fmt.Sprintf(", or keep fewer replicas: paceline keyspace update %s --replicas %d --min-in-sync %d", k.ListedName(), others, max(1, others-1))
		}
	case isStuck:
		p.Blocked = true
		p.Message = fmt.Sprintf("the shards of %s cannot leave node %s: only a node with a damaged store can take them", k.Title(), name)
		p.Hint = "repair that node as `paceline status` describes, add one with `paceline node invite`, or undrain one"
	default:
		p.Message = fmt.Sprintf("%s still needs node %s for %s", k.Title(), name, format.Count(held, "shard"))
	}

	p.Message += d.replicaObstacles(k, involved)
	return []client.DrainPending{p}
}

// isLeftOut reports whether a target is out of sync for being slow. No copy is under way then, and waiting would not end.
func (d drainProgress) isLeftOut(k *fsm.Keyspace, r fsm.Replicas, node string) bool {
	mayLeaveOut := !k.Multi() && len(r.InSync) >= slowness.CopiesBeside(k.MinInSync)
	return mayLeaveOut && d.slowNodes()[node]
}

// otherNodes counts the nodes that are not drained and meet a condition. Those that are down count: they may be restarting.
func (d drainProgress) otherNodes(meets func(*fsm.Node) bool) (n int) {
	for _, other := range d.state.Nodes.All() {
		if !other.Drained() && meets(other) {
			n++
		}
	}
	return n
}

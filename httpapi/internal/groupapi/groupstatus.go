package groupapi

import (
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/instanceapi"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/httpapi/internal/volumeapi"
	"github.com/pacelinehq/paceline/monitoring/diagnosis/shortfall"
	"github.com/pacelinehq/paceline/sharding/ownership"
)

// groupStatus gives a group with its instances, its last change of size, and what is wrong.
func (h *Handlers) groupStatus(c *api.Call) error {
	s, g, err := api.StateWith(c, api.FindGroup)
	if err != nil {
		return err
	}
	st := statusOfGroup(s, g)
	st.UnprovenMs = unproven(s, g, &st, c.Cluster().Now()).Milliseconds()
	h.explainStatus(&st)
	if reasons := ownership.ExplainGroup(s, g.Name, c.Cluster().Now()); reasons != "" {
		st.Explanation += "; " + reasons
	}
	if held, isHeld := shortfall.Of(s, g, c.Cluster().Now()); isHeld {
		st.Explanation += "; " + held.Given(h.deps.Verdict(c, s, g.Name)).String()
	}
	for _, last := range SizeChanges(s, g, 1, nil) {
		st.LastChange = &last
	}
	c.ETag(g.Revision)
	return c.JSON(http.StatusOK, st)
}

// statusOfGroup counts a group's instances.
func statusOfGroup(s *fsm.State, g *fsm.Group) client.GroupStatus {
	st := client.GroupStatus{
		Group: g.Name, Template: g.Template, Version: g.Version, Deleting: g.Deleting, Completed: s.Completions(g),
		Desired: g.Desired, MinSize: g.MinSize, MaxSize: g.MaxSize, Update: s.StrategyOf(g), Rollout: s.LastRollout(g.Name),
		EveryNode: g.EveryNode, Priority: g.Priority, MaintenanceSince: maintenanceSince(s, g.Name),
		Volumes: volumeapi.Views(s, g.Name, volumeapi.Disks{}),
		States:  map[fsm.InstanceState]int{}, Instances: []fsm.Instance{},
		Versions: []client.VersionCount{{Template: g.Template, Version: g.Version}},
	}
	living, current := 0, 0
	for _, i := range instanceapi.ShownInstances(s, s.InstancesOf(g.Name)) {
		st.States[i.State]++
		st.Instances = append(st.Instances, *i)
		if i.IsControl() {
			continue
		}
		if !i.State.Terminal() {
			living++
		}
		if s.IsOnDownNode(i) {
			st.OnDownNodes++
		}
		if i.Serves() && i.Release() == g.Release() && !s.IsMisplaced(g, i) {
			current++
		}
		if i.State.Active() {
			st.Current++
			v := versionOf(&st, i)
			v.Current++
			if i.State == fsm.Running && i.Health == fsm.Healthy {
				v.Healthy++
				st.Healthy++
			}
		}
		if i.State == fsm.Running {
			st.Running++
		}
	}
	if n := len(st.Instances) - limits.StatusInstances; n > 0 { // the oldest go first
		st.Instances, st.Truncated = slices.Clone(st.Instances[n:]), true
	}
	r := s.ActiveRollout(g.Name)
	st.Converged = current == g.Wanted() && living == g.Wanted() && (r == nil || r.From.IsZero() || g.Closed())
	return st
}

// unproven is how long the newest instance of a converged group without a health
// check still has to run to be believed in.
func unproven(s *fsm.State, g *fsm.Group, st *client.GroupStatus, now time.Time) time.Duration {
	t, err := s.TemplateAt(g.Template, g.Version)
	if !st.Converged || err != nil || g.Check(t).Type != fsm.CheckNone {
		return 0
	}
	var newest time.Time
	for _, i := range st.Instances {
		if i.State == fsm.Running {
			newest = api.Latest(newest, i.Since)
		}
	}
	return min(max(0, limits.ProvenAfter-now.Sub(newest)), limits.ProvenAfter)
}

// versionOf returns the row of a status that counts the instances of i's version. It adds the
// row if there is none yet.
func versionOf(st *client.GroupStatus, i *fsm.Instance) *client.VersionCount {
	k := slices.IndexFunc(st.Versions, func(v client.VersionCount) bool { return v.Template == i.Template && v.Version == i.Version })
	if k < 0 {
		k = len(st.Versions)
		st.Versions = append(st.Versions, client.VersionCount{Template: i.Template, Version: i.Version})
	}
	return &st.Versions[k]
}

// explain is the plain account of a group, for nodes that have no better one.
func explain(st *client.GroupStatus) string {
	parts := []string{fmt.Sprintf("%d of %d running, %d healthy", st.Running, st.Desired, st.Healthy)}
	if st.Running > st.Desired {
		parts[0] = fmt.Sprintf("%d running (%d desired), %d healthy", st.Running, st.Desired, st.Healthy)
	}
	switch {
	case st.Completed > 0 && st.Completed >= st.Desired && st.Current == 0:
		parts[0] = "completed"
	case st.Completed > 0:
		parts = append(parts, fmt.Sprintf("%d completed", st.Completed))
	}
	for _, state := range []fsm.InstanceState{fsm.Planned, fsm.Starting, fsm.Draining, fsm.Stopping, fsm.Failed, fsm.Lost} {
		if n := st.States[state]; n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, state))
		}
	}
	if st.OnDownNodes > 0 {
		parts = append(parts, fmt.Sprintf("%d on a node that is down", st.OnDownNodes))
	}
	if st.Deleting {
		parts = append(parts, "the group is being deleted")
	}
	return strings.Join(parts, ", ")
}

// SizeChanges are the last changes of a group's size that keep passes (nil for
// all), the newest first.
func SizeChanges(s *fsm.State, g *fsm.Group, limit int, keep func(*client.SizeChange) bool) []client.SizeChange {
	var list []client.SizeChange
	for _, a := range s.Activities.Backward(g.Name + "/") {
		if len(list) == limit {
			break
		}
		x := client.SizeChange{At: a.At, Group: g.Name, From: a.From, To: a.To, Policy: a.Policy, Reason: a.Cause}
		if a.Policy == "" {
			x.Actor = a.Actor
		}
		if a.Type == fsm.ActivityScaled && (keep == nil || keep(&x)) {
			list = append(list, x)
		}
	}
	return list
}

// CountInstance adds an instance to the counts of its group.
func CountInstance(c *client.GroupCounts, s *fsm.State, i *fsm.Instance) {
	isOnDownNode := s.IsOnDownNode(i)
	if isOnDownNode {
		c.OnDownNodes++
	}
	if i.State.Active() {
		c.Current++
	}
	if i.State == fsm.Running {
		c.Running++
		if i.Health == fsm.Healthy && !isOnDownNode {
			c.Healthy++
		}
	}

	if i.Traffic != "" && c.Passing == nil {
		c.Passing = new(int)
	}
	if i.Traffic == fsm.CheckPassing && i.GetsTraffic() && !isOnDownNode {
		*c.Passing++
	}
}

// explainStatus describes how a group stands. What the leader will do next is told
// only while there is one.
func (h *Handlers) explainStatus(st *client.GroupStatus) {
	leader := h.deps.Status().Leader != ""
	if leader {
		st.Explanation = h.deps.Explain(st.Group)
	}
	if st.Explanation == "" {
		st.Explanation = explain(st)
	}
	if !leader {
		st.Explanation += "; no leader: instances cannot be started or replaced until one is elected"
	}
}

// withCounts adds the counts of their instances to groups.
func withCounts(s *fsm.State, groups iter.Seq2[string, *fsm.Group]) iter.Seq2[string, *client.GroupItem] {
	return api.MapRows(groups, func(g *fsm.Group) *client.GroupItem {
		item := &client.GroupItem{Group: *g, MaintenanceSince: maintenanceSince(s, g.Name)}
		item.Status.Completed = s.Completions(g)
		for _, i := range s.InstancesOf(g.Name) {
			CountInstance(&item.Status, s, i)
		}
		return item
	})
}

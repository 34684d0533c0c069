package httpapi

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

var groupAPI = kindAPI{
	name: fsm.KindGroup, routes: groupRoutes,
	add: func(b *batch, c *call, d client.Description) error {
		return appendPut(&b.command.Groups, groupResource, c, b, d)
	},
	events: oneEvent(groupEvent),
}

func groupRoutes() []*route {
	const tag, one = "groups", "/v1/groups/{group}"
	return []*route{
		{id: "list-groups", method: http.MethodGet, path: "/v1/groups", tag: tag, summary: "List the groups",
			access: Viewer, read: true, paged: true, answer: client.List[client.GroupItem]{}, labelled: true, handle: listGroups,
			query: []param{{name: "template", kind: "string", doc: "Only groups of this template."}}},
		{id: "get-group", method: http.MethodGet, path: one, tag: tag, summary: "Read a group",
			access: Viewer, read: true, answer: fsm.Group{}, etag: etagOfRow, handle: getGroup},
		{id: "put-group", method: http.MethodPut, path: one, tag: tag, summary: "Create or replace a group",
			access: Deployer, write: true, conditional: true, body: fsm.Group{}, answer: fsm.Group{}, etag: etagOfRow, headers: []string{client.HeaderWarning}, handle: groupResource.put, query: []param{rolloutReason, scaleOnParam, changeVolumesParam}},
		{id: "patch-group", method: http.MethodPatch, path: one, tag: tag, summary: "Update fields of a group (JSON merge patch)",
			access: Deployer, write: true, conditional: true, body: fsm.Group{}, media: mergePatch, answer: fsm.Group{}, etag: etagOfRow, headers: []string{client.HeaderWarning}, handle: groupResource.patch, query: []param{rolloutReason, scaleOnParam, changeVolumesParam}},
		{id: "delete-group", method: http.MethodDelete, path: one, tag: tag, summary: "Drain a group's instances, then delete it",
			access: Deployer, write: true, conditional: true, answer: fsm.Group{}, status: http.StatusAccepted, etag: etagOfRow, handle: deleteGroup},
		{id: "scale-group", method: http.MethodPost, path: one + "/scale", tag: tag, summary: "Set a group's desired size",
			access: Operator, write: true, body: client.ScaleRequest{}, answer: fsm.Group{}, target: groupTarget, etag: etagOfRow, headers: []string{client.HeaderWarning}, handle: scaleGroup},
		{id: "retry-group", method: http.MethodPost, path: one + "/retry", tag: tag, summary: "Launch missing instances now, skipping the backoff from earlier failures",
			access: Operator, write: true, answer: fsm.Group{}, target: groupTarget, etag: etagOfRow, handle: retryGroup},
		{id: "get-group-status", method: http.MethodGet, path: one + "/status", tag: tag, summary: "Get a group's desired and actual state, with an explanation",
			access: Viewer, read: true, answer: client.GroupStatus{}, etag: etagOfSettings, handle: groupStatus},
		{id: "get-group-image", method: http.MethodGet, path: one + "/image", tag: tag, summary: "List the VOLUME paths of a group's image at which it mounts no volume",
			access: Viewer, read: true, answer: client.ImageReport{}, handle: groupImage},
	}
}

func groups(s *fsm.State) *fsm.Table[fsm.Group] { return &s.Groups }

func listGroups(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}
	template := c.query.Get("template")
	keep := func(g *client.GroupItem) bool { return template == "" || g.Template == template }
	return list(c, p, withCounts(s, s.Groups.From(p.from())), nil, keep)
}

func (c *call) group(s *fsm.State) (*fsm.Group, error) {
	return s.Groups.Lookup(c.param("group"))
}

func getGroup(c *call) error { return show(c, c.group) }

// groupResource is how groups are written. It is never changed.
var groupResource = resource[fsm.Group]{
	noun: "group", command: fsm.PutGroup{}.Name(), table: groups,
	key: func(c *call) string { return c.param("group") },
	read: func(c *call, body decoder) (func(*uint64) fsm.Command, error) {
		const absent = math.MinInt
		g := fsm.Group{Desired: absent}
		var sent string
		keep := false
		name := c.param("group")
		err := body(&g, func() {
			sent, g.Name = g.Name, name
			// A description without a size leaves the size to the policies and to
			// whoever scales; applying it again must not undo what they did.
			if keep = g.Desired == absent; keep {
				g.Desired = g.MinSize
			}
			// What the server sets is dropped, so that a row that was read can be
			// edited and put back.
			g.Revision, g.Rollout, g.Deleting, g.ImageUser = 0, 0, false, false
			g.Completed, g.CheckWaived = fsm.Completion{}, false
			g.CreatedAt, g.UpdatedAt = time.Time{}, time.Time{}
			g.LastScaledAt, g.WokenAt, g.RetriedAt, g.SecretsAt = time.Time{}, time.Time{}, time.Time{}, 0
		})
		if err == nil {
			err = c.checkSuppliedCertificate(&g)
		}
		if err == nil {
			err = c.checkAccessRules(&g)
		}
		set, setErr := c.defaultSet()
		return func(revision *uint64) fsm.Command {
			return fsm.PutGroup{Group: g, IfRevision: revision, KeepDesired: keep, Reason: c.query.Get("reason"), Policies: set, ChangeVolumes: c.flag(changeVolumesParam.name)}
		}, sameName("group", "name", name, sent, cmp.Or(err, setErr))
	},
	keep: func(row, patch map[string]any) {
		if _, named := patch["template"]; named {
			delete(row, "version") // that of another template means nothing here
		}
		if _, named := patch["desired"]; !named {
			delete(row, "desired") // it stays, or moves into new limits
		}
	},
	guard: guard{concerns: followsTemplate, check: keepRunningVersion},
	warn: func(c *call, g *fsm.Group, patch map[string]any) string {
		if patch["desired"] == nil {
			return ""
		}
		return scaleWarning(c.s.cfg.Cluster.State(), g, c.s.cfg.Cluster.Now())
	},
}

// requiredOfGroup names the sizes that a group must have, unless the cluster sets them.
func requiredOfGroup(noun any) []string {
	if noun.(*fsm.Group).EveryNode {
		return nil
	}
	return []string{"minSize", "maxSize"}
}

func deleteGroup(c *call) error {
	revision, err := c.condition(nil)
	if err != nil {
		return err
	}
	name := c.param("group")
	return save(c, fsm.DeleteGroup{Group: name, IfRevision: revision}, groups, name)
}

func scaleGroup(c *call) error {
	var req client.ScaleRequest
	if err := c.body(&req, nil); err != nil {
		return err
	}

	name, cluster := c.param("group"), c.s.cfg.Cluster
	w, err := propose(c.ctx, cluster, fsm.SetDesired{Group: name, From: req.From, To: req.Desired, Reason: req.Reason}, groups, name)
	if err != nil {
		return err
	}

	if w.isCurrent() {
		c.warning = scaleWarning(cluster.State(), w.Row, cluster.Now())
	}
	return reply(c, w, func(g *fsm.Group) any { return g })
}

func retryGroup(c *call) error {
	name := c.param("group")
	return save(c, fsm.RetryGroup{Group: name}, groups, name)
}

// groupStatus gives a group with its instances, its last change of size, and what is wrong.
func groupStatus(c *call) error {
	s, g, err := stateWith(c, c.group)
	if err != nil {
		return err
	}
	st := statusOfGroup(s, g)
	st.UnprovenMs = unproven(s, g, &st, c.s.cfg.Cluster.Now()).Milliseconds()
	c.s.explainStatus(&st)
	for _, last := range sizeChanges(s, g, 1, nil) {
		st.LastChange = &last
	}
	c.etag(g.Revision)
	return c.json(http.StatusOK, st)
}

// statusOfGroup counts a group's instances.
func statusOfGroup(s *fsm.State, g *fsm.Group) client.GroupStatus {
	st := client.GroupStatus{
		Group: g.Name, Template: g.Template, Version: g.Version, Deleting: g.Deleting, Completed: s.Completions(g),
		Desired: g.Desired, MinSize: g.MinSize, MaxSize: g.MaxSize, Update: s.StrategyOf(g), Rollout: s.LastRollout(g.Name),
		EveryNode: g.EveryNode, Priority: g.Priority, MaintenanceSince: maintenanceSince(s, g.Name),
		Volumes: volumeViews(s, g.Name, volumeDisks{}),
		States:  map[fsm.InstanceState]int{}, Instances: []fsm.Instance{},
		Versions: []client.VersionCount{{Template: g.Template, Version: g.Version}},
	}
	living, current := 0, 0
	for _, i := range shownInstances(s, s.InstancesOf(g.Name)) {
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
	if n := len(st.Instances) - statusInstances; n > 0 { // the oldest go first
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
			newest = latest(newest, i.Since)
		}
	}
	return min(max(0, provenAfter-now.Sub(newest)), provenAfter)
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

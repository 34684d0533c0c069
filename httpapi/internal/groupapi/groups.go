package groupapi

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"reflect"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/scaling/deploy"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// Kind returns the API of groups.
func (h *Handlers) Kind() api.Kind {
	return api.Kind{
		Name: fsm.KindGroup, Routes: h.groupRoutes,
		Add: func(b *api.Batch, c *api.Call, d client.Description) error {
			return api.AppendPut(&b.Command.Groups, h.groupResource, c, b, d)
		},
		Events: api.OneEvent(groupEvent),
	}
}

func (h *Handlers) groupRoutes() []*api.Route {
	const tag, one = "groups", "/v1/groups/{group}"
	return []*api.Route{
		{ID: "list-groups", Method: http.MethodGet, Path: "/v1/groups", Tag: tag, Summary: "List the groups",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[client.GroupItem]{}, Labelled: true, Handle: listGroups,
			Query: []api.Param{{Name: "template", Kind: "string", Doc: "Only groups of this template."}}},
		{ID: "get-group", Method: http.MethodGet, Path: one, Tag: tag, Summary: "Read a group",
			Access: api.Viewer, Read: true, Answer: fsm.Group{}, ETag: api.ETagOfRow, Handle: getGroup},
		{ID: "put-group", Method: http.MethodPut, Path: one, Tag: tag, Summary: "Create or replace a group",
			Access: api.Deployer, Write: true, Conditional: true, Body: fsm.Group{}, Answer: fsm.Group{}, ETag: api.ETagOfRow, Headers: []string{client.HeaderWarning}, Handle: h.groupResource.Put, Query: []api.Param{api.RolloutReason, api.ScaleOnParam, api.ChangeVolumesParam, api.AdoptDataParam, api.ConfirmParam(fsm.KindGroup)}},
		{ID: "patch-group", Method: http.MethodPatch, Path: one, Tag: tag, Summary: "Update fields of a group (JSON merge patch)",
			Access: api.Deployer, Write: true, Conditional: true, Body: fsm.Group{}, Media: api.MergePatch, Answer: fsm.Group{}, ETag: api.ETagOfRow, Headers: []string{client.HeaderWarning}, Handle: h.groupResource.Patch, Query: []api.Param{api.RolloutReason, api.ScaleOnParam, api.ChangeVolumesParam, api.ConfirmParam(fsm.KindGroup)}},
		{ID: "delete-group", Method: http.MethodDelete, Path: one, Tag: tag, Summary: "Drain a group's instances, then delete it",
			Access: api.Deployer, Write: true, Conditional: true, Answer: fsm.Group{}, Status: http.StatusAccepted, ETag: api.ETagOfRow, Handle: deleteGroup},
		{ID: "scale-group", Method: http.MethodPost, Path: one + "/scale", Tag: tag, Summary: "Set a group's desired size",
			Access: api.Operator, Write: true, Body: client.ScaleRequest{}, Answer: fsm.Group{}, Target: api.GroupTarget, ETag: api.ETagOfRow, Headers: []string{client.HeaderWarning}, Handle: scaleGroup},
		{ID: "retry-group", Method: http.MethodPost, Path: one + "/retry", Tag: tag, Summary: "Launch missing instances now, skipping the backoff from earlier failures",
			Access: api.Operator, Write: true, Answer: fsm.Group{}, Target: api.GroupTarget, ETag: api.ETagOfRow, Handle: retryGroup},
		{ID: "get-group-status", Method: http.MethodGet, Path: one + "/status", Tag: tag, Summary: "Get a group's desired and actual state, with an explanation",
			Access: api.Viewer, Read: true, Answer: client.GroupStatus{}, ETag: api.ETagOfSettings, Handle: h.groupStatus},
		{ID: "get-group-image", Method: http.MethodGet, Path: one + "/image", Tag: tag, Summary: "List the VOLUME paths of a group's image at which it mounts no volume",
			Access: api.Viewer, Read: true, Answer: client.ImageReport{}, Handle: h.groupImage},
	}
}

// Table returns the table of groups.
func Table(s *fsm.State) *fsm.Table[fsm.Group] { return &s.Groups }

func listGroups(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}
	template := c.Query.Get("template")
	keep := func(g *client.GroupItem) bool { return template == "" || g.Template == template }
	return api.ListPage(c, p, withCounts(s, s.Groups.From(p.FirstKey())), nil, keep)
}

func getGroup(c *api.Call) error { return api.Show(c, api.FindGroup) }

// newGroupResource is how groups are written. It is never changed.
func (h *Handlers) newGroupResource() api.Resource[fsm.Group] {
	return api.Resource[fsm.Group]{
		Noun: "group", Kind: fsm.KindGroup, Command: fsm.PutGroup{}.Name(), Table: Table,
		Key: func(c *api.Call) string { return c.Param("group") },
		Read: func(c *api.Call, body api.Decoder) (func(*uint64) fsm.Command, error) {
			const absent = math.MinInt
			g := fsm.Group{Desired: absent}
			var sent string
			keep := false
			name := c.Param("group")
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
				g.Completed, g.CheckWaived, g.KeepsImageVolumes = fsm.Completion{}, false, false
				g.CreatedAt, g.UpdatedAt = time.Time{}, time.Time{}
				g.LastScaledAt, g.WokenAt, g.RetriedAt, g.SecretsAt = time.Time{}, time.Time{}, time.Time{}, 0
			})
			if err == nil {
				err = h.deps.CheckSuppliedCertificate(c, &g)
			}
			if err == nil {
				err = h.deps.CheckAccessRules(c, &g)
			}
			set, setErr := defaultSet(c)
			return func(revision *uint64) fsm.Command {
				return fsm.PutGroup{
					Group: g, IfRevision: revision, KeepDesired: keep, Reason: c.Query.Get("reason"), Policies: set,
					ChangeVolumes: c.Query.Flag(api.ChangeVolumesParam.Name), AdoptData: c.Query.Flag(api.AdoptDataParam.Name),
				}
			}, api.SameName("group", "name", name, sent, cmp.Or(err, setErr))
		},
		Keep: func(row, patch map[string]any) {
			if _, named := patch["template"]; named {
				delete(row, "version") // that of another template means nothing here
			}
			if _, named := patch["desired"]; !named {
				delete(row, "desired") // it stays, or moves into new limits
			}
		},
		Guard: api.Guard{Concerns: FollowsTemplate, Check: keepRunningVersion},
		Warn: func(c *api.Call, before *fsm.State, g *fsm.Group, patch map[string]any) string {
			if patch["desired"] != nil {
				return resizeWarning(c, before, g)
			}
			return deploy.SessionsWarning(before, c.Cluster().State(), g.Name)
		},
	}
}

// resizeWarning is about a size that was set by hand.
func resizeWarning(c *api.Call, before *fsm.State, g *fsm.Group) string {
	after := c.Cluster().State()
	return api.JoinWarnings(scaleWarning(after, g, c.Cluster().Now()), deploy.SessionsWarning(before, after, g.Name))
}

func deleteGroup(c *api.Call) error {
	revision, err := c.Condition()
	if err != nil {
		return err
	}
	name := c.Param("group")
	return api.Save(c, fsm.DeleteGroup{Group: name, IfRevision: revision}, Table, name)
}

func scaleGroup(c *api.Call) error {
	var req client.ScaleRequest
	if err := c.Body(&req, nil); err != nil {
		return err
	}

	name, cluster := c.Param("group"), c.Cluster()
	before := cluster.State()
	w, err := api.Propose(c.Ctx, cluster, fsm.SetDesired{Group: name, From: req.From, To: req.Desired, Reason: req.Reason}, Table, name)
	if err != nil {
		return err
	}

	if api.IsCurrent(w) {
		c.Warning = resizeWarning(c, before, w.Row)
	}
	return api.Reply(c, w, func(g *fsm.Group) any { return g })
}

func retryGroup(c *api.Call) error {
	name := c.Param("group")
	return api.Save(c, fsm.RetryGroup{Group: name}, Table, name)
}

// defaultSet returns the policies that the request asks for beside its group.
func defaultSet(c *api.Call) ([]fsm.Policy, error) {
	if !c.Query.Has(api.ScaleOnParam.Name) {
		return nil, nil
	}
	return policy.ScaleOn(c.Param("group"), c.Query.Get(api.ScaleOnParam.Name))
}

func groupEvent(c fsm.Change, g *fsm.Group) (client.Event, bool) {
	e := client.Event{Group: g.Name, Template: g.Template}
	old, _ := c.Old().(*fsm.Group)
	if c.Removed() {
		e.Type, e.Message = "group.removed", fmt.Sprintf("group %s was removed", g.Name)
		return e, true
	}
	if old == nil || g.Deleting {
		return e, false // its activity reports it
	}
	same := *g
	same.Rollout = old.Rollout
	same.Completed, same.CheckWaived = old.Completed, old.CheckWaived
	same.Desired, same.LastScaledAt, same.WokenAt = old.Desired, old.LastScaledAt, old.WokenAt
	same.RetriedAt, same.UpdatedAt, same.Revision = old.RetriedAt, old.UpdatedAt, old.Revision
	if reflect.DeepEqual(&same, old) {
		return e, false // the group's activity reports it
	}
	e.Type = "group.updated"
	e.Message = fmt.Sprintf("group %s was updated: template %s version %d, size %d to %d", g.Name, g.Template, g.Version, g.MinSize, g.MaxSize)
	return e, true
}

func (h *Handlers) groupImage(c *api.Call) error {
	s, g, err := api.StateWith(c, api.FindGroup)
	if err != nil {
		return err
	}
	t, err := s.TemplateAt(g.Template, g.Version)
	if err != nil {
		return err
	}
	return c.JSON(http.StatusOK, h.deps.InspectImage(c.Ctx, s, g.Name, t))
}

package deployapi

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/groupapi"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

// Routes returns the routes that deploy a group, and plan a deploy.
func (h *Handlers) Routes() []*api.Route {
	return []*api.Route{
		{ID: "deploy-group", Method: http.MethodPost, Path: "/v1/groups/{group}/deploy", Tag: "rollouts",
			Summary: "Update or create a group and its template atomically, and start the rollout",
			Access:  api.Deployer, Write: true, Conditional: true, Body: client.DeployRequest{}, Answer: client.Deployment{}, ETag: api.ETagOfRow, Handle: h.deployGroup,
			Query: []api.Param{api.RolloutReason, api.ScaleOnParam, api.ChangeVolumesParam, api.AdoptDataParam, api.ConfirmParam(fsm.KindGroup)}},
		{ID: "plan-deploy", Method: http.MethodPost, Path: "/v1/groups/{group}/deploy/plan", Tag: "rollouts",
			Summary: "Show what a deploy would change",
			Access:  api.Deployer, Body: client.DeployPlanRequest{}, Answer: fsm.Plan{}, Handle: h.planDeploy,
			Query: []api.Param{api.ScaleOnParam, api.ChangeVolumesParam, api.AdoptDataParam, api.ConfirmParam(fsm.KindGroup)}},
	}
}

// deployGroup merges the request into the rows of a strong state, and proposes the result on the condition
// that they are still the same. If they are not, it merges again. Preconditions are those of the group.
func (h *Handlers) deployGroup(c *api.Call) error {
	var body deployBody
	if err := c.Body(&body, nil); err != nil {
		return err
	}
	patches, err := body.patches()
	if err != nil {
		return err
	}
	want, err := c.WantedRevision()
	if err != nil {
		return err
	}

	for range limits.PatchAttempts {
		isOvertaken, err := h.deployOnce(c, patches, want)
		if !isOvertaken {
			return err
		}
	}
	return fsm.Errorf(fsm.Conflict, "group", c.Param("group"), "was modified %d times by other clients during this deploy", limits.PatchAttempts).
		WithHint("check what is running, then deploy again: paceline rollout list %s", c.Param("group"))
}

// deployOnce makes one attempt, and responds unless another write has come between its read and its own.
func (h *Handlers) deployOnce(c *api.Call, patches client.DeployRequest, want *uint64) (isOvertaken bool, err error) {
	s, err := c.StrongState()
	if err != nil {
		return false, err
	}

	id, answered, err := api.AttemptID(c.Ctx, s, fsm.Deploy{}.Name(), true)
	switch {
	case err != nil:
		return false, err
	case answered:
		return false, replyDeployedBefore(c, s, id)
	}

	d, err := h.draftDeploy(c, s, patches, want)
	if err != nil {
		return false, err
	}
	if d.before != nil {
		if _, err := d.preview(c, s); err != nil {
			c.Note(err)
			return false, err
		}
	}

	res, err := c.Cluster().Propose(fsm.WithRequestID(c.Ctx, id), d.command)
	if err != nil {
		return fsm.KindOf(err) == fsm.StaleRevision, err
	}

	if done, ok := res.Value.(*fsm.Deployed); ok {
		after := c.Cluster().State()
		t, _ := after.TemplateAt(done.Group.Template, done.Group.Version) // nil if it is gone
		d.notes = slices.Concat(d.notes, deploy.ImageVolumeNotes(done.Group.Name, t, d.addedVolumes),
			after.VolumeChanges(s, done.Group.Name), after.DurableChanges(s, done.Group.Name), groupNotes(s, done.Group, t))
		return false, h.replyDeployed(c, d, done, res)
	}
	s = c.Cluster().State() // a copy of this request was faster
	if s.Index() < res.Index {
		return false, api.ErrOutcomeLost()
	}
	return false, replyDeployedBefore(c, s, id)
}

func (h *Handlers) replyDeployed(c *api.Call, d *deployDraft, done *fsm.Deployed, res fsm.Result) error {
	out := client.Deployment{Group: *done.Group, Rollout: done.Rollout, Started: done.Started, BaseVersion: d.baseVersion, Notes: d.notes}
	out.Image = h.deps.DeployedImage(c, done.Group)
	if out.Image != nil {
		out.Image.AddedVolumes = d.addedVolumes
	}
	if d.before != nil {
		isVersion := func(x fsm.Difference) bool { return x.Field == "version" }
		out.Changes = slices.DeleteFunc(fsm.Compare(fieldsOfGroup(d.before), fieldsOfGroup(done.Group)), isVersion)
	}

	w := api.Written[fsm.Group]{Row: done.Group, Index: res.Index, Created: res.Created}
	return api.Reply(c, w, func(*fsm.Group) any { return out })
}

func fieldsOfGroup(g *fsm.Group) (fields map[string]any) {
	raw, _ := json.Marshal(g) // a row is an object in JSON
	_ = json.Unmarshal(raw, &fields)
	return fields
}

// replyDeployedBefore responds to a retry with the rollout of the first response, not one that has begun since.
func replyDeployedBefore(c *api.Call, s *fsm.State, request string) error {
	name := c.Param("group")
	first, ok := s.Requests.Get(request)
	if !ok {
		return api.ErrOutcomeLost()
	}

	var out client.Deployment
	for _, r := range s.Rollouts.Backward(name + "/") {
		if r.StartedAt.After(first.At) {
			continue
		}
		out.Started = r.StartedAt.Equal(first.At)
		if out.Started || cmp.Or(r.EndedAt, first.At).Compare(first.At) >= 0 {
			out.Rollout = r
		}
		break
	}

	return api.Reply(c, api.AnsweredBefore(s, request, groupapi.Table, name), func(g *fsm.Group) any {
		out.Group = *g
		return out
	})
}

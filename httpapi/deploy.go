package httpapi

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func deployRoutes() []*route {
	return []*route{
		{id: "deploy-group", method: http.MethodPost, path: "/v1/groups/{group}/deploy", tag: "rollouts",
			summary: "Update or create a group and its template atomically, and start the rollout",
			access:  Deployer, write: true, conditional: true, body: client.DeployRequest{}, answer: client.Deployment{}, etag: etagOfRow, handle: deployGroup,
			query: []param{rolloutReason, scaleOnParam, changeVolumesParam}},
		{id: "plan-deploy", method: http.MethodPost, path: "/v1/groups/{group}/deploy/plan", tag: "rollouts",
			summary: "Show what a deploy would change",
			access:  Deployer, body: client.DeployPlanRequest{}, answer: fsm.Plan{}, handle: planDeploy,
			query: []param{scaleOnParam, changeVolumesParam}},
	}
}

// deployGroup merges the request into the rows of a strong state, and proposes the result on the condition
// that they are still the same. If they are not, it merges again. Preconditions are those of the group.
func deployGroup(c *call) error {
	var body deployBody
	if err := c.body(&body, nil); err != nil {
		return err
	}
	patches, err := body.patches()
	if err != nil {
		return err
	}
	want, err := c.condition(has(groups, c.param("group")))
	if err != nil {
		return err
	}

	for range patchAttempts {
		isOvertaken, err := c.deployOnce(patches, want)
		if !isOvertaken {
			return err
		}
	}
	return fsm.Errorf(fsm.Conflict, "group", c.param("group"), "was modified %d times by other clients during this deploy", patchAttempts).
		WithHint("check what is running, then deploy again: paceline rollout list %s", c.param("group"))
}

// deployOnce makes one attempt, and responds unless another write has come between its read and its own.
func (c *call) deployOnce(patches client.DeployRequest, want *uint64) (isOvertaken bool, err error) {
	s, err := c.deployState()
	if err != nil {
		return false, err
	}

	id, answered, err := patchRequest(c.ctx, s, fsm.Deploy{}.Name(), true)
	switch {
	case err != nil:
		return false, err
	case answered:
		return false, c.replyDeployedBefore(s, id)
	}

	d, err := c.draftDeploy(s, patches, want)
	if err != nil {
		return false, err
	}
	res, err := c.s.cfg.Cluster.Propose(fsm.WithRequestID(c.ctx, id), d.command)
	if err != nil {
		return fsm.KindOf(err) == fsm.StaleRevision, err
	}

	if done, ok := res.Value.(*fsm.Deployed); ok {
		d.notes = append(d.notes, c.s.cfg.Cluster.State().VolumeChanges(s, done.Group.Name)...)
		return false, c.replyDeployed(d, done, res)
	}
	s = c.s.cfg.Cluster.State() // a copy of this request was faster
	if s.Index() < res.Index {
		return false, errOutcomeLost()
	}
	return false, c.replyDeployedBefore(s, id)
}

// deployState returns a strong state, if the cluster can deploy in one call.
func (c *call) deployState() (*fsm.State, error) {
	s, err := c.fresh(c.s.cfg.Cluster.StrongState)
	if err != nil {
		return nil, err
	}
	if s.Level() < fsm.LevelOperations { // not Unavailable, which clients retry and cannot tell from an outage
		return nil, fsm.Errorf(fsm.NotOffered, "cluster", "", "is at feature level %d, but deploying in one call needs level %d", s.Level(), fsm.LevelOperations).
			WithHint("upgrade every node first, or use paceline deploy, which then writes the template and the group separately")
	}
	return s, nil
}

func (c *call) replyDeployed(d *deployDraft, done *fsm.Deployed, res fsm.Result) error {
	out := client.Deployment{Group: *done.Group, Rollout: done.Rollout, Started: done.Started, BaseVersion: d.baseVersion, Notes: d.notes}
	out.Image = c.deployedImage(done.Group)
	if d.before != nil {
		isVersion := func(x fsm.Difference) bool { return x.Field == "version" }
		out.Changes = slices.DeleteFunc(fsm.Compare(fieldsOfGroup(d.before), fieldsOfGroup(done.Group)), isVersion)
	}

	w := Written[fsm.Group]{Row: done.Group, Index: res.Index, Created: res.Created}
	return reply(c, w, func(*fsm.Group) any { return out })
}

func fieldsOfGroup(g *fsm.Group) (fields map[string]any) {
	raw, _ := json.Marshal(g) // a row is an object in JSON
	_ = json.Unmarshal(raw, &fields)
	return fields
}

// replyDeployedBefore responds to a retry with the rollout of the first response, not one that has begun since.
func (c *call) replyDeployedBefore(s *fsm.State, request string) error {
	name := c.param("group")
	first, ok := s.Requests.Get(request)
	if !ok {
		return errOutcomeLost()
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

	return reply(c, answeredBefore(s, request, groups, name), func(g *fsm.Group) any {
		out.Group = *g
		return out
	})
}

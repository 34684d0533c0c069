package instanceapi

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/jsonbody"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

var instanceFilters = []api.Param{
	{Name: "id", Kind: "string", Doc: "Only instances whose ID starts or ends with this."},
	{Name: "node", Kind: "string", Doc: "Only instances on this node."},
	{Name: "zone", Kind: "string", Doc: "Only instances in this zone."},
	{Name: "template", Kind: "string", Doc: "Only instances of this template."},
	{Name: "state", Kind: "string", Doc: "Only instances in this state.",
		Enum: []string{"planned", "starting", "running", "draining", "stopping", "stopped", "failed", "lost"}},
	{Name: "health", Kind: "string", Doc: "Only instances with this health.", Enum: []string{"unknown", "healthy", "unhealthy"}},
}

var instanceTarget = &api.Target{Table: fsm.TableInstances, Key: api.InPath("instance")}

// InstanceRoutes returns the routes of instances, their health and their output.
func (h *Handlers) InstanceRoutes() []*api.Route {
	const tag, one = "instances", "/v1/instances/{instance}"
	all := append([]api.Param{{Name: "group", Kind: "string", Doc: "Only instances of this group."}}, instanceFilters...)
	return []*api.Route{
		{ID: "list-instances", Method: http.MethodGet, Path: "/v1/instances", Tag: tag, Summary: "List the instances of all groups",
			Access: api.Viewer, Read: true, Paged: true, Query: all, Answer: client.List[fsm.Instance]{}, Handle: listInstances},
		{ID: "list-group-instances", Method: http.MethodGet, Path: "/v1/groups/{group}/instances", Tag: tag, Summary: "List a group's instances",
			Access: api.Viewer, Read: true, Paged: true, Query: instanceFilters, Answer: client.List[fsm.Instance]{}, Handle: listGroupInstances},
		{ID: "launch-instance", Method: http.MethodPost, Path: "/v1/groups/{group}/instances", Tag: tag, Summary: "Launch one instance, and raise the group's desired size by one",
			Access: api.Operator, Write: true, Body: client.LaunchRequest{}, BodyOptional: true, Answer: fsm.Instance{}, Status: http.StatusCreated, ETag: api.ETagOfRow, Handle: h.launchInstance},
		{ID: "launch-standalone-instance", Method: http.MethodPost, Path: "/v1/templates/{template}/instances", Tag: tag,
			Summary: "Launch an instance of a template in a new group of one, which is deleted when the instance is stopped",
			Access:  api.Deployer, Write: true, Body: client.LaunchRequest{}, BodyOptional: true, Answer: fsm.Instance{}, Status: http.StatusCreated, ETag: api.ETagOfRow, Handle: h.launchStandalone},
		{ID: "get-instance", Method: http.MethodGet, Path: one, Tag: tag, Summary: "Read an instance",
			Access: api.Viewer, Read: true, Answer: fsm.Instance{}, ETag: api.ETagOfRow, Handle: getInstance},
		{ID: "stop-instance", Method: http.MethodDelete, Path: one, Tag: tag, Summary: "Drain and stop an instance; a standalone group is deleted with it",
			Access: api.Operator, Write: true, Answer: fsm.Instance{}, Status: http.StatusAccepted, Target: instanceTarget, ETag: api.ETagOfRow, Handle: stopInstance,
			Query: []api.Param{{Name: "reason", Kind: "string", Doc: "The reason, shown in the group's activities."}}},
		{ID: "protect-instance", Method: http.MethodPut, Path: one + "/protection", Tag: tag, Summary: "Protect an instance from scale-in and rollouts",
			Access: api.Operator, Own: "instance", Write: true, Body: client.ProtectRequest{}, BodyOptional: true, Answer: client.ProtectedInstance{}, Target: instanceTarget, ETag: api.ETagOfRow, Handle: protectInstance},
		{ID: "unprotect-instance", Method: http.MethodDelete, Path: one + "/protection", Tag: tag, Summary: "Remove an instance's protection from scale-in and rollouts",
			Access: api.Operator, Own: "instance", Write: true, Answer: fsm.Instance{}, Target: instanceTarget, ETag: api.ETagOfRow, Handle: unprotectInstance},
		{ID: "send-heartbeat", Method: http.MethodPut, Path: one + "/health", Tag: tag, Summary: "Report the health of an instance that has a ttl check",
			Access: api.Operator, Own: "instance", Body: client.Heartbeat{}, Answer: client.HeartbeatTaken{}, Handle: h.sendHeartbeat},
		{ID: "list-instance-checks", Method: http.MethodGet, Path: one + "/checks", Tag: tag, Summary: "List an instance's recent health checks, as recorded by its node",
			Access: api.Viewer, Read: true, Answer: client.CheckHistory{}, Handle: h.listInstanceChecks},
		{ID: "get-instance-output", Method: http.MethodGet, Path: one + "/output", Tag: tag, Summary: "Read an instance's last lines of output, with secret values masked",
			Access: api.Operator, Read: true, Answer: client.InstanceOutput{}, Handle: h.instanceOutput},
		{ID: "get-instance-logs", Method: http.MethodGet, Path: one + "/logs", Tag: tag, Summary: "Read an instance's output, with secret values masked",
			Access: api.Operator, Stream: true, Produces: "text/plain", Headers: []string{client.HeaderLogOffset, client.HeaderWarning}, Handle: h.instanceLogs,
			Query: []api.Param{
				{Name: "tail", Kind: "integer", Most: limits.MaxTail, Doc: "Number of lines from the end: 100 by default, at most 10000."},
				{Name: "offset", Kind: "integer", Doc: "Resume at this byte offset, as returned in Paceline-Log-Offset."},
				{Name: "follow", Kind: "boolean", Doc: "Keep streaming until the instance stops."},
				{Name: "since", Kind: "integer", IsTime: true, Doc: "Only lines written after this time, in Unix milliseconds: all of them, unless tail is given. Lines of unknown time are included."},
				{Name: "timestamps", Kind: "boolean", Doc: "Begin each line with its time (RFC 3339, UTC) and a space; the time is - if it is unknown. Offsets do not count these."},
			}},
	}
}

// keepInstance makes the filter of a listing.
func keepInstance(c *api.Call) func(*fsm.Instance) bool {
	q := c.Query
	group, node, zone, template := q.Get("group"), q.Get("node"), q.Get("zone"), q.Get("template")
	state, health, id := q.Get("state"), q.Get("health"), q.Get("id")
	is := func(want, have string) bool { return want == "" || want == have }
	return func(i *fsm.Instance) bool {
		return is(group, i.Group) && is(node, i.Node) && is(zone, i.Zone) && is(template, i.Template) &&
			is(state, string(i.State)) && is(health, string(i.Health)) &&
			(strings.HasPrefix(i.ID, id) || strings.HasSuffix(i.ID, id))
	}
}

func listInstances(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}
	if group := c.Query.Get("group"); group != "" { // by the index, not by a full scan
		skip := func(id string) bool { return id <= p.After }
		return api.ListPage(c, p, ShownInstances(s, s.InstancesOf(group)), skip, keepInstance(c))
	}
	return api.ListPage(c, p, ShownInstances(s, s.Instances.From(p.FirstKey())), nil, keepInstance(c))
}

func listGroupInstances(c *api.Call) error {
	p, s, g, err := c.GroupPage()
	if err != nil {
		return err
	}
	skip := func(id string) bool { return id <= p.After }
	return api.ListPage(c, p, ShownInstances(s, s.InstancesOf(g.Name)), skip, keepInstance(c))
}

func findInstance(c *api.Call, s *fsm.State) (*fsm.Instance, error) {
	i, err := s.Instances.Lookup(c.Param("instance"))
	if err != nil {
		return nil, err
	}

	c.HasLiveData = s.IsOnDownNode(i)
	return shownInstance(s, i), nil
}

func getInstance(c *api.Call) error { return api.Show(c, findInstance) }

func stopInstance(c *api.Call) error {
	id := c.Param("instance")
	cause := cmp.Or(c.Query.Get("reason"), "stopped by hand")
	if len(cause) > limits.MaxReason {
		return api.InvalidField("query", "", "reason", "is "+strconv.Itoa(len(cause))+" bytes long; at most "+strconv.Itoa(limits.MaxReason)+" are allowed")
	}

	stop := fsm.StopInstances{Instances: []string{id}, Cause: cause, DeleteStandalone: true}
	if _, err := c.Write(stop); err != nil {
		return err
	}
	i, ok := c.Cluster().State().Instances.Get(id)
	if !ok { // it has ended and was forgotten meanwhile
		return c.Empty(http.StatusNoContent)
	}
	if !c.Replayed {
		c.ETag(i.Revision)
	}
	return c.JSON(http.StatusAccepted, shownInstance(c.Cluster().State(), i))
}

func protectInstance(c *api.Call) error {
	var req client.ProtectRequest
	if err := c.Body(&req, nil); err != nil {
		return err
	}

	id, cluster := c.Param("instance"), c.Cluster()
	w, err := api.Propose(c.Ctx, cluster, fsm.ProtectInstance{Instance: id, Protect: true, For: req.For}, instanceTable, id)
	if err != nil {
		return err
	}
	return api.Reply(c, w, func(i *fsm.Instance) any {
		return client.ProtectedInstance{Instance: *i, AwaitedBy: diagnosis.AwaitedBy(cluster.State(), i, cluster.Now())}
	})
}

func unprotectInstance(c *api.Call) error {
	id := c.Param("instance")
	return api.Save(c, fsm.ProtectInstance{Instance: id}, instanceTable, id)
}

// sendHeartbeat hands what an instance says about itself to its node.
func (h *Handlers) sendHeartbeat(c *api.Call) error {
	var beat client.Heartbeat
	if err := c.Body(&beat, nil); err != nil {
		return err
	}
	id, f := c.Param("instance"), &jsonbody.Faults{}
	if beat.Status != client.HeartbeatPass && beat.Status != client.HeartbeatFail {
		f.Add("status", "must be %q or %q", client.HeartbeatPass, client.HeartbeatFail)
	}
	if len(beat.Output) > limits.MaxHeartbeatOutput {
		f.Add("output", "is %d bytes long; at most %d are allowed", len(beat.Output), limits.MaxHeartbeatOutput)
	}
	if len(f.List) > 0 {
		return &fsm.Error{Kind: fsm.Invalid, Noun: "heartbeat", Key: id, Message: "is not valid", Fields: f.List}
	}
	var taken client.HeartbeatTaken
	err := c.ConfirmRefusal(func(s *fsm.State) (err error) {
		if _, err = s.Instances.Lookup(id); err == nil {
			taken, err = h.deps.Heartbeats.Heartbeat(c.Ctx, id, beat)
		}
		return err
	})
	if err != nil {
		return err
	}
	return c.JSON(http.StatusOK, taken)
}

// Heartbeats takes what instances say about their own health, on whatever node
// they run.
type Heartbeats interface {
	Heartbeat(ctx context.Context, instance string, beat client.Heartbeat) (client.HeartbeatTaken, error)
}

func (h *Handlers) listInstanceChecks(c *api.Call) error {
	s, i, err := api.StateWith(c, findInstance)
	if err != nil {
		return err
	}
	var out client.CheckHistory
	if t, err := s.TemplateAt(i.Template, i.Version); err == nil { // that of an ended instance may be gone
		g, _ := s.Groups.Get(i.Group)
		out.Type = g.Check(t).Type
	}
	if out.Items, err = h.deps.Fleet.Checks(c.Ctx, i); err != nil {
		return err
	}
	if !c.Reveals(fsm.KindGroup, i.Group) {
		for k := range out.Items {
			out.Items[k].Output = ""
		}
	}
	return c.JSON(http.StatusOK, out)
}

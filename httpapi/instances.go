package httpapi

import (
	"cmp"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/diagnosis"
)

var instanceFilters = []param{
	{name: "id", kind: "string", doc: "Only instances whose ID starts or ends with this."},
	{name: "node", kind: "string", doc: "Only instances on this node."},
	{name: "zone", kind: "string", doc: "Only instances in this zone."},
	{name: "template", kind: "string", doc: "Only instances of this template."},
	{name: "state", kind: "string", doc: "Only instances in this state.",
		enum: []string{"planned", "starting", "running", "draining", "stopping", "stopped", "failed", "lost"}},
	{name: "health", kind: "string", doc: "Only instances with this health.", enum: []string{"unknown", "healthy", "unhealthy"}},
}

func instanceRoutes() []*route {
	const tag, one = "instances", "/v1/instances/{instance}"
	all := append([]param{{name: "group", kind: "string", doc: "Only instances of this group."}}, instanceFilters...)
	return []*route{
		{id: "list-instances", method: http.MethodGet, path: "/v1/instances", tag: tag, summary: "List the instances of all groups",
			access: Viewer, read: true, paged: true, query: all, answer: client.List[fsm.Instance]{}, handle: listInstances},
		{id: "list-group-instances", method: http.MethodGet, path: "/v1/groups/{group}/instances", tag: tag, summary: "List a group's instances",
			access: Viewer, read: true, paged: true, query: instanceFilters, answer: client.List[fsm.Instance]{}, handle: listGroupInstances},
		{id: "launch-instance", method: http.MethodPost, path: "/v1/groups/{group}/instances", tag: tag, summary: "Launch one instance, and raise the group's desired size by one",
			access: Operator, write: true, body: client.LaunchRequest{}, bodyOptional: true, answer: fsm.Instance{}, status: http.StatusCreated, etag: etagOfRow, handle: launchInstance},
		{id: "get-instance", method: http.MethodGet, path: one, tag: tag, summary: "Read an instance",
			access: Viewer, read: true, answer: fsm.Instance{}, etag: etagOfRow, handle: getInstance},
		{id: "stop-instance", method: http.MethodDelete, path: one, tag: tag, summary: "Drain and stop an instance",
			access: Operator, write: true, answer: fsm.Instance{}, status: http.StatusAccepted, target: instanceTarget, etag: etagOfRow, handle: stopInstance,
			query: []param{{name: "reason", kind: "string", doc: "The reason, shown in the group's activities."}}},
		{id: "protect-instance", method: http.MethodPut, path: one + "/protection", tag: tag, summary: "Protect an instance from scale-in and rollouts",
			access: Operator, own: "instance", write: true, body: client.ProtectRequest{}, bodyOptional: true, answer: client.ProtectedInstance{}, target: instanceTarget, etag: etagOfRow, handle: protectInstance},
		{id: "unprotect-instance", method: http.MethodDelete, path: one + "/protection", tag: tag, summary: "Remove an instance's protection from scale-in and rollouts",
			access: Operator, own: "instance", write: true, answer: fsm.Instance{}, target: instanceTarget, etag: etagOfRow, handle: unprotectInstance},
		{id: "send-heartbeat", method: http.MethodPut, path: one + "/health", tag: tag, summary: "Report the health of an instance that has a ttl check",
			access: Operator, own: "instance", body: client.Heartbeat{}, answer: client.HeartbeatTaken{}, handle: sendHeartbeat},
		{id: "list-instance-checks", method: http.MethodGet, path: one + "/checks", tag: tag, summary: "List an instance's recent health checks, as recorded by its node",
			access: Viewer, read: true, answer: client.CheckHistory{}, handle: listInstanceChecks},
		{id: "get-instance-output", method: http.MethodGet, path: one + "/output", tag: tag, summary: "Read an instance's last lines of output, with secret values masked",
			access: Operator, read: true, answer: client.InstanceOutput{}, handle: instanceOutput},
		{id: "get-instance-logs", method: http.MethodGet, path: one + "/logs", tag: tag, summary: "Read an instance's output",
			access: Operator, stream: true, produces: "text/plain", headers: []string{client.HeaderLogOffset}, handle: instanceLogs,
			query: []param{
				{name: "tail", kind: "integer", most: maxTail, doc: "Number of lines from the end: 100 by default, at most 10000."},
				{name: "offset", kind: "integer", doc: "Resume at this byte offset, as returned in Paceline-Log-Offset."},
				{name: "follow", kind: "boolean", doc: "Keep streaming until the instance stops."},
				{name: "since", kind: "integer", isTime: true, doc: "Only lines written after this time, in Unix milliseconds: all of them, unless tail is given. Lines of unknown time are included."},
				{name: "timestamps", kind: "boolean", doc: "Begin each line with its time (RFC 3339, UTC) and a space; the time is - if it is unknown. Offsets do not count these."},
			}},
	}
}

// keepInstance makes the filter of a listing.
func (c *call) keepInstance() func(*fsm.Instance) bool {
	q := c.query
	group, node, zone, template := q.Get("group"), q.Get("node"), q.Get("zone"), q.Get("template")
	state, health, id := q.Get("state"), q.Get("health"), q.Get("id")
	is := func(want, have string) bool { return want == "" || want == have }
	return func(i *fsm.Instance) bool {
		return is(group, i.Group) && is(node, i.Node) && is(zone, i.Zone) && is(template, i.Template) &&
			is(state, string(i.State)) && is(health, string(i.Health)) &&
			(strings.HasPrefix(i.ID, id) || strings.HasSuffix(i.ID, id))
	}
}

func listInstances(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}
	if group := c.query.Get("group"); group != "" { // by the index, not by a full scan
		skip := func(id string) bool { return id <= p.after }
		return list(c, p, shownInstances(s, s.InstancesOf(group)), skip, c.keepInstance())
	}
	return list(c, p, shownInstances(s, s.Instances.From(p.from())), nil, c.keepInstance())
}

func listGroupInstances(c *call) error {
	p, s, g, err := c.groupPage()
	if err != nil {
		return err
	}
	skip := func(id string) bool { return id <= p.after }
	return list(c, p, shownInstances(s, s.InstancesOf(g.Name)), skip, c.keepInstance())
}

func (c *call) instance(s *fsm.State) (*fsm.Instance, error) {
	i, err := s.Instances.Lookup(c.param("instance"))
	if err != nil {
		return nil, err
	}

	c.hasLiveData = s.IsOnDownNode(i)
	return shownInstance(s, i), nil
}

func getInstance(c *call) error { return show(c, c.instance) }

func stopInstance(c *call) error {
	id := c.param("instance")
	cause := cmp.Or(c.query.Get("reason"), "stopped by hand")
	if len(cause) > maxReason {
		return invalidField("query", "", "reason", "is "+strconv.Itoa(len(cause))+" bytes long; at most "+strconv.Itoa(maxReason)+" are allowed")
	}
	if _, err := c.write(fsm.StopInstances{Instances: []string{id}, Cause: cause}); err != nil {
		return err
	}
	i, ok := c.s.cfg.Cluster.State().Instances.Get(id)
	if !ok { // it has ended and was forgotten meanwhile
		return c.empty(http.StatusNoContent)
	}
	if !c.replayed {
		c.etag(i.Revision)
	}
	return c.json(http.StatusAccepted, shownInstance(c.s.cfg.Cluster.State(), i))
}

func protectInstance(c *call) error {
	var req client.ProtectRequest
	if err := c.body(&req, nil); err != nil {
		return err
	}

	id, cluster := c.param("instance"), c.s.cfg.Cluster
	w, err := propose(c.ctx, cluster, fsm.ProtectInstance{Instance: id, Protect: true, For: req.For}, instances, id)
	if err != nil {
		return err
	}
	return reply(c, w, func(i *fsm.Instance) any {
		return client.ProtectedInstance{Instance: *i, AwaitedBy: diagnosis.AwaitedBy(cluster.State(), i, cluster.Now())}
	})
}

func unprotectInstance(c *call) error {
	id := c.param("instance")
	return save(c, fsm.ProtectInstance{Instance: id}, instances, id)
}

// sendHeartbeat hands what an instance says about itself to its node.
func sendHeartbeat(c *call) error {
	var beat client.Heartbeat
	if err := c.body(&beat, nil); err != nil {
		return err
	}
	id, f := c.param("instance"), &faults{}
	if beat.Status != client.HeartbeatPass && beat.Status != client.HeartbeatFail {
		f.add("status", "must be %q or %q", client.HeartbeatPass, client.HeartbeatFail)
	}
	if len(beat.Output) > MaxHeartbeatOutput {
		f.add("output", "is %d bytes long; at most %d are allowed", len(beat.Output), MaxHeartbeatOutput)
	}
	if len(f.list) > 0 {
		return &fsm.Error{Kind: fsm.Invalid, Noun: "heartbeat", Key: id, Message: "is not valid", Fields: f.list}
	}
	if c.s.cfg.Heartbeats == nil {
		return unavailable("does not accept heartbeats")
	}
	var taken client.HeartbeatTaken
	err := c.confirmRefusal(func(s *fsm.State) (err error) {
		if _, err = s.Instances.Lookup(id); err == nil {
			taken, err = c.s.cfg.Heartbeats.Heartbeat(c.ctx, id, beat)
		}
		return err
	})
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, taken)
}

// metricsRoutes are how samples come in.
func metricsRoutes() []*route {
	return []*route{{
		id: "push-metrics", method: http.MethodPost, path: "/v1/groups/{group}/metrics", tag: "metrics",
		summary: "Push samples for the group's policies", access: Operator, own: "group", body: client.MetricsRequest{},
		answer: client.Accepted{}, status: http.StatusAccepted, handle: pushMetrics,
	}}
}

func pushMetrics(c *call) error {
	var req client.MetricsRequest
	if err := c.body(&req, nil); err != nil {
		return err
	}
	group, now := c.param("group"), time.Now()
	err := c.confirmRefusal(func(s *fsm.State) error { return checkSamples(s, group, req.Samples, now) })
	if err != nil {
		return err
	}
	if c.s.cfg.Metrics == nil {
		return unavailable("does not accept metrics")
	}
	for i := range req.Samples {
		if req.Samples[i].At.IsZero() {
			req.Samples[i].At = now
		}
	}
	if err := c.s.cfg.Metrics.PushMetrics(c.ctx, group, req.Samples); err != nil {
		return err
	}
	return c.json(http.StatusAccepted, client.Accepted{Accepted: len(req.Samples)})
}

// checkSamples refuses what must never reach a policy.
func checkSamples(s *fsm.State, group string, samples []client.MetricSample, now time.Time) error {
	if _, err := s.Groups.Lookup(group); err != nil {
		return err
	}
	f := &faults{}
	if len(samples) == 0 || len(samples) > MaxSamples {
		f.add("samples", "has %d entries; 1 to %d are allowed", len(samples), MaxSamples)
	}
	for n, x := range samples {
		at := "samples[" + strconv.Itoa(n) + "]"
		if !fsm.ValidMetric(x.Metric) {
			f.add(at+".metric", "must be a name such as cpu or queue_depth")
		}
		if math.IsNaN(x.Value) || math.IsInf(x.Value, 0) {
			f.add(at+".value", "must be a finite number")
		}
		if i, ok := s.Instances.Get(x.Instance); x.Instance != "" && (!ok || i.Group != group) {
			f.add(at+".instance", "is %q, which is not an instance of group %q", x.Instance, group)
		}
		if !x.At.IsZero() && now.Sub(x.At).Abs() > maxSampleSkew {
			f.add(at+".at", "is %s, more than %s from the current time", x.At.Format(time.RFC3339), maxSampleSkew)
		}
		if len(f.list) >= MaxFieldErrors {
			break
		}
	}
	if len(f.list) == 0 {
		return nil
	}
	return &fsm.Error{Kind: fsm.Invalid, Noun: "metrics", Key: group, Message: "is not valid", Fields: f.list}
}

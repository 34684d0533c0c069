package client

import (
	"context"
	"iter"
	"net/http"
	"net/url"
	"strconv"

	"github.com/pacelinehq/paceline/fsm"
)

// path builds "/v1/a/b" from its parts, each escaped.
func path(parts ...string) string {
	p := "/v1"
	for _, s := range parts {
		p += "/" + url.PathEscape(s)
	}
	return p
}

func (c *Client) get[T any](ctx context.Context, p string, opts []Option) (*T, error) {
	return c.exchange[T](ctx, http.MethodGet, p, nil, opts)
}

func (c *Client) exchange[T any](ctx context.Context, method, p string, in any, opts []Option) (*T, error) {
	out := new(T)
	if err := c.call(ctx, newRequest(method, p, opts), in, out); err != nil {
		return nil, err
	}
	return out, nil
}

func (c *Client) act(ctx context.Context, method, p string, in any, opts []Option) error {
	return c.call(ctx, newRequest(method, p, opts), in, nil)
}

// Pages yields every item of a listing, page by page:
//
//	for t, err := range client.Pages(ctx, c.ListTemplates) { … }
func Pages[T any](ctx context.Context, list func(context.Context, ...Option) (*List[T], error), opts ...Option) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for cursor := ""; ; {
			page, err := list(ctx, append(opts[:len(opts):len(opts)], WithCursor(cursor))...)
			if err != nil {
				var none T
				yield(none, err)
				return
			}
			for _, item := range page.Items {
				if !yield(item, nil) {
					return
				}
			}
			if cursor = page.Next; cursor == "" {
				return
			}
		}
	}
}

// PutTemplate creates a template or makes its next version.
func (c *Client) PutTemplate(ctx context.Context, t fsm.Template, opts ...Option) (*fsm.Template, error) {
	v, err := c.exchange[TemplateView](ctx, http.MethodPut, path("templates", t.Name), ViewTemplate(&t), opts)
	if err != nil {
		return nil, err
	}
	return v.template(), nil
}

// PatchTemplate makes a template's next version by changing some fields, by a
// JSON merge patch.
func (c *Client) PatchTemplate(ctx context.Context, name string, fields any, opts ...Option) (*fsm.Template, error) {
	return c.patch[fsm.Template](ctx, path("templates", name), fields, opts)
}

// GetTemplate reads a template's current version. Its variables are [Masked]
// for a token below operator.
func (c *Client) GetTemplate(ctx context.Context, name string, opts ...Option) (*fsm.Template, error) {
	return c.template(ctx, path("templates", name), opts)
}

// GetTemplateVersion reads one version of a template, with variables as in GetTemplate.
func (c *Client) GetTemplateVersion(ctx context.Context, name string, version int, opts ...Option) (*fsm.Template, error) {
	return c.template(ctx, path("templates", name, "versions", strconv.Itoa(version)), opts)
}

func (c *Client) template(ctx context.Context, p string, opts []Option) (*fsm.Template, error) {
	v, err := c.get[TemplateView](ctx, p, opts)
	if err != nil {
		return nil, err
	}
	return v.template(), nil
}

// ListTemplates lists a page of templates, with variables as in GetTemplate.
func (c *Client) ListTemplates(ctx context.Context, opts ...Option) (*List[fsm.Template], error) {
	return c.templates(ctx, path("templates"), opts)
}

// TemplateVersions lists the versions of a template that are kept, newest first.
func (c *Client) TemplateVersions(ctx context.Context, name string, opts ...Option) (*List[fsm.Template], error) {
	return c.templates(ctx, path("templates", name, "versions"), opts)
}

// DiffTemplate lists the fields that differ between two versions of a template.
func (c *Client) DiffTemplate(ctx context.Context, name string, from, to int, opts ...Option) (*List[fsm.Difference], error) {
	opts = append([]Option{query("from", strconv.Itoa(from)), query("to", strconv.Itoa(to))}, opts...)
	return c.get[List[fsm.Difference]](ctx, path("templates", name, "diff"), opts)
}

func (c *Client) templates(ctx context.Context, p string, opts []Option) (*List[fsm.Template], error) {
	page, err := c.get[List[TemplateView]](ctx, p, opts)
	if err != nil {
		return nil, err
	}
	out := &List[fsm.Template]{Items: make([]fsm.Template, len(page.Items)), Next: page.Next}
	for i := range page.Items {
		out.Items[i] = *page.Items[i].template()
	}
	return out, nil
}

// DeleteTemplate removes a template that no group uses.
func (c *Client) DeleteTemplate(ctx context.Context, name string, opts ...Option) error {
	return c.act(ctx, http.MethodDelete, path("templates", name), nil, opts)
}

// patch changes some fields of a resource by a JSON merge patch (RFC 7396).
func (c *Client) patch[T any](ctx context.Context, p string, fields any, opts []Option) (*T, error) {
	opts = append([]Option{header("Content-Type", "application/merge-patch+json")}, opts...)
	return c.exchange[T](ctx, http.MethodPatch, p, fields, opts)
}

// PutGroup creates or replaces a group. Desired 0 leaves the size as it is, or
// at MinSize for a new group; [Client.ScaleGroup] sets it to 0.
func (c *Client) PutGroup(ctx context.Context, g fsm.Group, opts ...Option) (*fsm.Group, error) {
	in := struct {
		fsm.Group
		Desired int `json:"desired,omitempty"`
	}{g, g.Desired}
	return c.exchange[fsm.Group](ctx, http.MethodPut, path("groups", g.Name), in, opts)
}

// PatchGroup changes some fields of a group by a JSON merge patch.
func (c *Client) PatchGroup(ctx context.Context, name string, fields any, opts ...Option) (*fsm.Group, error) {
	return c.patch[fsm.Group](ctx, path("groups", name), fields, opts)
}

// GetGroup reads a group.
func (c *Client) GetGroup(ctx context.Context, name string, opts ...Option) (*fsm.Group, error) {
	return c.get[fsm.Group](ctx, path("groups", name), opts)
}

// ListGroups lists a page of groups, with the counts of their instances.
func (c *Client) ListGroups(ctx context.Context, opts ...Option) (*List[GroupItem], error) {
	return c.get[List[GroupItem]](ctx, path("groups"), opts)
}

// DeleteGroup drains a group's instances and then removes it.
func (c *Client) DeleteGroup(ctx context.Context, name string, opts ...Option) (*fsm.Group, error) {
	return c.exchange[fsm.Group](ctx, http.MethodDelete, path("groups", name), nil, opts)
}

// ScaleGroup sets a group's desired size. [Meta].Warning names a policy that will override that size, and counts the sessions that end; see [Capture].
func (c *Client) ScaleGroup(ctx context.Context, name string, req ScaleRequest, opts ...Option) (*fsm.Group, error) {
	return c.exchange[fsm.Group](ctx, http.MethodPost, path("groups", name, "scale"), req, opts)
}

// RetryGroup ends a group's back-off: what is missing is launched now.
func (c *Client) RetryGroup(ctx context.Context, name string, opts ...Option) (*fsm.Group, error) {
	return c.exchange[fsm.Group](ctx, http.MethodPost, path("groups", name, "retry"), nil, opts)
}

// GroupStatus reads what a group wants and has.
func (c *Client) GroupStatus(ctx context.Context, name string, opts ...Option) (*GroupStatus, error) {
	return c.get[GroupStatus](ctx, path("groups", name, "status"), opts)
}

// Decisions lists a group's decisions, newest first.
func (c *Client) Decisions(ctx context.Context, group string, opts ...Option) (*List[fsm.Decision], error) {
	return c.get[List[fsm.Decision]](ctx, path("groups", group, "decisions"), opts)
}

// AllActivities lists what was done to all groups, newest first. It has one page.
func (c *Client) AllActivities(ctx context.Context, opts ...Option) (*List[fsm.Activity], error) {
	return c.get[List[fsm.Activity]](ctx, path("activities"), opts)
}

// Activities lists what was done to a group, newest first.
func (c *Client) Activities(ctx context.Context, group string, opts ...Option) (*List[fsm.Activity], error) {
	return c.get[List[fsm.Activity]](ctx, path("groups", group, "activities"), opts)
}

// PushMetrics hands samples to the autoscaler.
func (c *Client) PushMetrics(ctx context.Context, group string, req MetricsRequest, opts ...Option) (*Accepted, error) {
	return c.exchange[Accepted](ctx, http.MethodPost, path("groups", group, "metrics"), req, opts)
}

// SendHeartbeat says for an instance with a ttl check whether it can serve. Any
// node takes it.
func (c *Client) SendHeartbeat(ctx context.Context, instance string, beat Heartbeat, opts ...Option) (*HeartbeatTaken, error) {
	return c.exchange[HeartbeatTaken](ctx, http.MethodPut, path("instances", instance, "health"), beat, opts)
}

// PutPolicy creates or replaces a policy of a group. EvaluationPeriods 0 means
// the periods that it has, [fsm.UsualPeriods] for a new one, and Cooldown 0 means
// [fsm.UsualCooldown].
func (c *Client) PutPolicy(ctx context.Context, p fsm.Policy, opts ...Option) (*fsm.Policy, error) {
	return c.exchange[fsm.Policy](ctx, http.MethodPut, path("groups", p.Group, "policies", p.Name), p, opts)
}

// PatchPolicy changes some fields of a policy by a JSON merge patch.
func (c *Client) PatchPolicy(ctx context.Context, group, name string, fields any, opts ...Option) (*fsm.Policy, error) {
	return c.patch[fsm.Policy](ctx, path("groups", group, "policies", name), fields, opts)
}

// GetPolicy reads a policy.
func (c *Client) GetPolicy(ctx context.Context, group, name string, opts ...Option) (*fsm.Policy, error) {
	return c.get[fsm.Policy](ctx, path("groups", group, "policies", name), opts)
}

// ListPolicies lists a group's policies.
func (c *Client) ListPolicies(ctx context.Context, group string, opts ...Option) (*List[fsm.Policy], error) {
	return c.get[List[fsm.Policy]](ctx, path("groups", group, "policies"), opts)
}

// DeletePolicy removes a policy.
func (c *Client) DeletePolicy(ctx context.Context, group, name string, opts ...Option) error {
	return c.act(ctx, http.MethodDelete, path("groups", group, "policies", name), nil, opts)
}

// ListInstances lists a page of instances; filter by group, node, state,
// health, template or zone with [WithFilter].
func (c *Client) ListInstances(ctx context.Context, opts ...Option) (*List[fsm.Instance], error) {
	return c.get[List[fsm.Instance]](ctx, path("instances"), opts)
}

// GroupInstances lists a page of a group's instances, the oldest first.
func (c *Client) GroupInstances(ctx context.Context, group string, opts ...Option) (*List[fsm.Instance], error) {
	return c.get[List[fsm.Instance]](ctx, path("groups", group, "instances"), opts)
}

// GetInstance reads an instance.
func (c *Client) GetInstance(ctx context.Context, id string, opts ...Option) (*fsm.Instance, error) {
	return c.get[fsm.Instance](ctx, path("instances", id), opts)
}

// StopInstance drains an instance and then ends it. Its group launches
// another one unless its desired size is lowered too.
func (c *Client) StopInstance(ctx context.Context, id string, opts ...Option) (*fsm.Instance, error) {
	return c.exchange[fsm.Instance](ctx, http.MethodDelete, path("instances", id), nil, opts)
}

// ProtectInstance keeps a scale-in or a rollout from ending an instance. It fails with a conflict if the instance drains already.
func (c *Client) ProtectInstance(ctx context.Context, id string, req ProtectRequest, opts ...Option) (*fsm.Instance, error) {
	return c.exchange[fsm.Instance](ctx, http.MethodPut, path("instances", id, "protection"), req, opts)
}

// RenewProtection is [Client.ProtectInstance] for a worker: its result also says whether the group waits for the instance.
func (c *Client) RenewProtection(ctx context.Context, id string, req ProtectRequest, opts ...Option) (*ProtectedInstance, error) {
	return c.exchange[ProtectedInstance](ctx, http.MethodPut, path("instances", id, "protection"), req, opts)
}

// UnprotectInstance ends an instance's protection from scale-in and rollouts.
func (c *Client) UnprotectInstance(ctx context.Context, id string, opts ...Option) (*fsm.Instance, error) {
	return c.exchange[fsm.Instance](ctx, http.MethodDelete, path("instances", id, "protection"), nil, opts)
}

// ListNodes lists the nodes.
func (c *Client) ListNodes(ctx context.Context, opts ...Option) (*List[fsm.Node], error) {
	return c.get[List[fsm.Node]](ctx, path("nodes"), opts)
}

// GetNode reads a node.
func (c *Client) GetNode(ctx context.Context, name string, opts ...Option) (*fsm.Node, error) {
	return c.get[fsm.Node](ctx, path("nodes", name), opts)
}

// Interpreters says which programs for scripts, such as python3 and node, the nodes have.
type Interpreters struct {
	// Nodes has, for each node that has responded, whether its processes find each well-known interpreter in their default PATH.
	Nodes map[string]map[string]bool `json:"nodes,omitempty"`
}

// Interpreters asks all nodes for their interpreters.
func (c *Client) Interpreters(ctx context.Context, opts ...Option) (*Interpreters, error) {
	return c.get[Interpreters](ctx, path("interpreters"), opts)
}

// DrainNode moves the instances of a node elsewhere and places none there.
func (c *Client) DrainNode(ctx context.Context, name string, req DrainRequest, opts ...Option) (*fsm.Node, error) {
	return c.exchange[fsm.Node](ctx, http.MethodPost, path("nodes", name, "drain"), req, opts)
}

// UndrainNode lets a node take instances again.
func (c *Client) UndrainNode(ctx context.Context, name string, opts ...Option) (*fsm.Node, error) {
	return c.exchange[fsm.Node](ctx, http.MethodPost, path("nodes", name, "undrain"), nil, opts)
}

// RemoveNode forgets a node for good. One that is alive is a Conflict, but with
// [WithForce].
func (c *Client) RemoveNode(ctx context.Context, name string, opts ...Option) error {
	return c.act(ctx, http.MethodDelete, path("nodes", name), nil, opts)
}

// LeaveNode makes a running node leave the cluster. The node that responds passes the request on.
func (c *Client) LeaveNode(ctx context.Context, name string, opts ...Option) error {
	return c.act(ctx, http.MethodPost, path("nodes", name, "leave"), nil, opts)
}

// AcknowledgeLoss ends the findings changes_lost and changes_in_doubt of a node. The files that it has saved stay.
// It also makes a node serve that has founded an empty cluster at the address of another cluster's member.
func (c *Client) AcknowledgeLoss(ctx context.Context, node string, opts ...Option) (*Done, error) {
	return c.exchange[Done](ctx, http.MethodPost, path("nodes", node, "acknowledge"), nil, opts)
}

// Cluster reads the cluster's status as the answering node sees it.
func (c *Client) Cluster(ctx context.Context, opts ...Option) (*ClusterStatus, error) {
	return c.get[ClusterStatus](ctx, path("cluster"), opts)
}

// NameCluster gives the cluster a name.
func (c *Client) NameCluster(ctx context.Context, name ClusterName, opts ...Option) (*ClusterName, error) {
	return c.exchange[ClusterName](ctx, http.MethodPut, path("cluster", "name"), name, opts)
}

// TransferLeadership hands leadership to another node.
func (c *Client) TransferLeadership(ctx context.Context, to string, opts ...Option) (*Done, error) {
	return c.exchange[Done](ctx, http.MethodPost, path("cluster", "transfer-leadership"), TransferRequest{To: to}, opts)
}

// ListEvents lists the events that the answering node remembers, newest
// first; filter by type, group, instance or node with [WithFilter].
func (c *Client) ListEvents(ctx context.Context, opts ...Option) (*List[Event], error) {
	return c.get[List[Event]](ctx, path("events"), opts)
}

// Ready asks the endpoints in turn whether they are ready; an endpoint that is
// not ready is an error with its reasons.
func (c *Client) Ready(ctx context.Context) (*Readiness, error) {
	return c.get[Readiness](ctx, "/readyz", []Option{query("verbose", "true")})
}

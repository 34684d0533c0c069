package client

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/pacelinehq/paceline/fsm"
)

// Description is one resource as declared in a file.
type Description struct {
	// Kind is the kind of resource as files name it, such as "group".
	Kind string `json:"kind"`
	// Name is the resource's name; for a policy or a cron it is GROUP/NAME, and for the ACME settings "cluster".
	Name string `json:"name"`
	// Source is the location of the declaration, which error messages quote.
	Source string `json:"source,omitempty"`
	// Fields is the request body of a PUT of the resource.
	Fields json.RawMessage `json:"fields"`
}

// Ref names the described resource.
func (d Description) Ref() fsm.Ref { return fsm.Ref{Kind: d.Kind, Name: d.Name} }

// ApplyRequest declares the desired state of a set of resources.
type ApplyRequest struct {
	// Items are the resources to create or replace.
	Items []Description `json:"items"`
	// Delete names resources to delete.
	Delete []fsm.Ref `json:"delete,omitempty"`
	// Prune deletes all resources in the token's scope that are not in Items. Applying it requires Plan.
	// Notifiers, pools and backup schedules are pruned only if Items has one of their kind, and the ACME settings never.
	Prune bool `json:"prune,omitempty"`
	// Uploads are the digests of artifacts that the client will upload before it applies. A plan assumes that they
	// exist; an apply ignores this field.
	Uploads []string `json:"uploads,omitempty"`
	// Secrets are the names of secrets that the client will create before it applies. A plan assumes that they exist;
	// an apply ignores this field.
	Secrets []string `json:"secrets,omitempty"`
	// SecretValues are the values of secrets by name, in base64. Those that are new or differ from the cluster's are part of the
	// plan, and are stored with the items. A deployer can set the secrets that only its own templates use. A value that the
	// token cannot set is not compared.
	SecretValues map[string][]byte `json:"secretValues,omitempty"`
	// Plan is the hash of a plan. If set, changes that differ from that plan are rejected.
	Plan string `json:"plan,omitempty"`
	// ChangeVolumes allows groups a version that drops or remounts a volume. No data is deleted.
	ChangeVolumes bool `json:"changeVolumes,omitempty"`
	// AdoptData lets new groups use the durable keys, tasks and volumes that deleted groups of their names have left.
	AdoptData bool `json:"adoptData,omitempty"`
	// Reshard allows keyspaces another layout, and starts their reshards. Without it, a plan shows such a change, and an
	// apply rejects it.
	Reshard bool `json:"reshard,omitempty"`
	// Text has further resources, as the YAML or JSON documents of a file. Templates cannot extend others or name
	// artifacts by path. Warnings about a document are among the consequences of its item in the plan.
	Text string `json:"text,omitempty"`
}

// Plan returns what [Client.Apply] would do.
func (c *Client) Plan(ctx context.Context, req ApplyRequest, opts ...Option) (*fsm.Plan, error) {
	return c.exchange[fsm.Plan](ctx, http.MethodPost, path("plan"), req, opts)
}

// Apply makes all changes of a request, or none. The answer has no items if an earlier attempt has made them.
func (c *Client) Apply(ctx context.Context, req ApplyRequest, opts ...Option) (*fsm.Plan, error) {
	return c.exchange[fsm.Plan](ctx, http.MethodPost, path("apply"), req, opts)
}

// Export describes all resources that the token covers, as a request that changes nothing.
func (c *Client) Export(ctx context.Context, opts ...Option) (*ApplyRequest, error) {
	return c.get[ApplyRequest](ctx, path("export"), opts)
}

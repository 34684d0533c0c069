package client

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/pacelinehq/paceline/fsm"
)

// Description is one resource as a file describes it.
type Description struct {
	// Kind is template, group, policy or keyspace.
	Kind string `json:"kind"`
	// Name is the resource's name; for a policy it is GROUP/NAME.
	Name string `json:"name"`
	// Source says where the description stands; errors quote it.
	Source string `json:"source,omitempty"`
	// Fields is the body that a PUT of the resource takes.
	Fields json.RawMessage `json:"fields"`
}

// Ref names the described resource.
func (d Description) Ref() fsm.Ref { return fsm.Ref{Kind: d.Kind, Name: d.Name} }

// ApplyRequest says how a part of the cluster should be.
type ApplyRequest struct {
	// Items are the resources to create or replace.
	Items []Description `json:"items"`
	// Delete names resources to delete.
	Delete []fsm.Ref `json:"delete,omitempty"`
	// Prune deletes all resources that the token covers and items does not describe. To apply it, plan is required.
	Prune bool `json:"prune,omitempty"`
	// Plan is the hash of a plan. Any other change is refused.
	Plan string `json:"plan,omitempty"`
}

// Plan returns what [Client.Apply] would do.
func (c *Client) Plan(ctx context.Context, req ApplyRequest, opts ...Option) (*fsm.Plan, error) {
	return send[fsm.Plan](ctx, c, http.MethodPost, path("plan"), req, opts)
}

// Apply makes all changes of a request, or none. The answer has no items if an earlier attempt has made them.
func (c *Client) Apply(ctx context.Context, req ApplyRequest, opts ...Option) (*fsm.Plan, error) {
	return send[fsm.Plan](ctx, c, http.MethodPost, path("apply"), req, opts)
}

// Export describes all resources that the token covers, as a request that changes nothing.
func (c *Client) Export(ctx context.Context, opts ...Option) (*ApplyRequest, error) {
	return get[ApplyRequest](ctx, c, path("export"), opts)
}

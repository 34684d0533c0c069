package client

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// StateUpdate is one message of GET /v1/state, with all objects or only the changed ones. Each collection maps
// keys to objects; null marks a deleted object.
type StateUpdate struct {
	// Index is the Raft index that the client's state reflects after this update.
	Index uint64 `json:"index"`
	// Full is true if this update replaces the client's entire state.
	Full bool `json:"full,omitempty"`
	// Now is the cluster's time.
	Now time.Time `json:"now"`
	// StaleMs is the age of the responding node's state.
	StaleMs int64 `json:"staleMs"`
	// Nodes are the nodes, by name.
	Nodes map[string]*fsm.Node `json:"nodes,omitempty"`
	// Groups are the groups, by name.
	Groups map[string]*fsm.Group `json:"groups,omitempty"`
	// Instances are the instances, by id. The health of one whose node is down is the last that was known.
	Instances map[string]*fsm.Instance `json:"instances,omitempty"`
	// Keyspaces are the keyspaces, by name.
	Keyspaces map[string]*fsm.Keyspace `json:"keyspaces,omitempty"`
	// Rollouts are the rollouts. Their keys sort by group, then from old to new.
	Rollouts map[string]*fsm.Rollout `json:"rollouts,omitempty"`
	// Maintenances are those in progress, by group.
	Maintenances map[string]*fsm.Maintenance `json:"maintenances,omitempty"`
	// Volumes, if present, replace all earlier ones. They have no sizes.
	Volumes []Volume `json:"volumes,omitzero"`
	// Activities are the new activities, newest first; in a full update the last 100.
	Activities []*fsm.Activity `json:"activities,omitempty"`
	// Events are the events since the previous update, oldest first. A full update has none.
	Events []Event `json:"events,omitempty"`
}

// Caller describes the identity and permissions of a request's sender.
type Caller struct {
	// Name is the name of the token, if it has one.
	Name string `json:"name,omitempty"`
	// Role is viewer, operator, deployer or admin.
	Role string `json:"role"`
	// ExpiresAt is when the token expires.
	ExpiresAt time.Time `json:"expiresAt,omitzero"`
	// Routes are the operations that the caller may use, by operationId.
	Routes map[string]RouteScope `json:"routes"`
	// Denied says why the caller may not use each of the other operations, as in "requires the role admin".
	Denied map[string]string `json:"denied,omitempty"`
}

// Whoami returns the role of the client's token, and the operations that it may use.
func (c *Client) Whoami(ctx context.Context, opts ...Option) (*Caller, error) {
	return c.get[Caller](ctx, path("whoami"), opts)
}

// RouteScope limits an operation to some names. An absent list sets no limit.
type RouteScope struct {
	// Names are patterns; one must match the group, template, keyspace or secret in the path.
	Names []string `json:"names,omitempty"`
	// Data are patterns; one must match the keyspace whose data the operation uses.
	Data []string `json:"data,omitempty"`
}

package durablekeys

import (
	"context"
	"time"
)

// ErasedWithin is how soon deleted and overwritten values leave the files of a running node. See ADR 132.
const ErasedWithin = 24 * time.Hour

// Eraser removes deleted and overwritten values from the files of the nodes' stores.
type Eraser interface {
	// Force has each store erase the values that were deleted before it first saw an ID, and returns how far each has come,
	// sorted by node. The caller repeats it with the same ID until all have confirmed. Each confirmation also removes
	// some keys from the node's history of turns.
	Force(ctx context.Context, id string, keys ErasedKeys) ([]NodeErasure, error)
	// Backlog describes what this node has not erased yet. It is zero in the first minutes after the node's return.
	Backlog() ErasureBacklog
}

// ErasedKeys are the keys that a forced erasure is for. Without any, it may be for all keys of all groups. Nodes exchange it as JSON.
type ErasedKeys struct {
	Group string   `json:"group"`
	Keys  [][]byte `json:"keys"`
}

// NodeErasure is how far one node has come with a forced erasure. Nodes exchange it as JSON.
type NodeErasure struct {
	Node   string `json:"-"`
	IsDown bool   `json:"-"`

	IsConfirmed bool `json:"confirmed,omitempty"`
	// Percent is the share of its shards that the node has written again in the pass under way.
	Percent int `json:"percent,omitempty"`
	// Obstacle says why the node cannot go on; "" if it can.
	Obstacle string `json:"obstacle,omitempty"`
	// SetAside has the paths of the node's copies that were set aside.
	SetAside []string `json:"setAside,omitempty"`
	// Lost names the keyspaces that the cluster has lost in a recovery, and whose replicas the store keeps.
	Lost []string `json:"lost,omitempty"`
}

// ErasureBacklog describes the deleted values that a node's files may still have.
type ErasureBacklog struct {
	// Since is the time from which they may have been deleted; zero if the node has had no durable keys since its last pass.
	Since time.Time `json:"since,omitzero"`
	// Obstacle says why a pass that is due cannot go on; "" if none is due, or it can.
	Obstacle string `json:"obstacle,omitempty"`
}

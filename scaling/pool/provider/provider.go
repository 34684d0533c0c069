// Package provider creates, deletes and lists the machines of node pools.
//
// A [Provider] decides nothing: the leader's loop records what it intends before each call. A call may fail after it
// has acted, so only a complete list says which machines exist. Package providertest checks an implementation.
package provider

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// CallTimeout is the longest that a call of a [Provider] runs.
const CallTimeout = 2 * time.Minute

// Request describes a machine to create.
type Request struct {
	// Cluster is the cluster's ID.
	Cluster string
	Pool    *fsm.NodePool
	// ID names the machine and its node. It is never used twice.
	ID string
	// Zone is one of the pool's zones, or "" if it has none.
	Zone string
	// Join has the peer addresses of members.
	Join []string
	// Invitation is the one-use invitation as "agent --join" accepts it. It is a secret.
	Invitation string
	// Version is the version of Paceline to install.
	Version string
}

// Machine is a machine that exists at a provider.
type Machine struct{ ID, Pool string }

// Provider manages machines. Its methods may be called concurrently. The text of its errors may quote the provider,
// and is for admins only.
type Provider interface {
	// Create starts a machine whose node will join. After an error, the machine may exist all the same.
	Create(ctx context.Context, r Request) error
	// Delete destroys a machine. It succeeds if the cluster has no such machine.
	Delete(ctx context.Context, cluster, id string) error
	// List returns all machines of a cluster, or an error; never some of them.
	List(ctx context.Context, cluster string) ([]Machine, error)
}

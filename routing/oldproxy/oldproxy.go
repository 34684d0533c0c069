// Package oldproxy has what a proxy from before an upgrade in place exchanges with its node. The two
// may be of different versions: add to these types, and never rename or remove.
package oldproxy

import (
	"net/netip"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/loss"
)

// Usage is what a proxy has open.
type Usage struct {
	Connections int `json:"connections"`
	// MemoryBytes is what the proxy's process occupies.
	MemoryBytes int64 `json:"memoryBytes"`
	// IsUnknown stands for a proxy that has not reported yet, and may use any instance.
	IsUnknown bool `json:"-"`
	// Instances has those that are in use or routed to, by ID.
	Instances map[string]InstanceUsage `json:"instances"`
}

// InstanceUsage is what a proxy has open at one instance.
type InstanceUsage struct {
	// Requests delay the stop of the instance. Streams are tunnels, TCP connections and event streams, which do not.
	Requests int `json:"requests,omitempty"`
	Streams  int `json:"streams,omitempty"`
	// Routed is set while the instance may get new requests.
	Routed bool `json:"routed,omitempty"`
	// Node is the instance's node, which the state may have forgotten. Proxies of 0.4.0 leave it out.
	Node string `json:"node,omitempty"`
}

// Suspects returns the instances in use whose connections are in doubt, by ID.
func (u Usage) Suspects(c loss.Cluster) map[string]loss.Suspicion {
	suspects := map[string]loss.Suspicion{}
	for id, i := range u.Instances {
		if i.Node == "" || i.Requests+i.Streams == 0 {
			continue
		}
		if suspicion, isSuspect := loss.Suspect(c, id, i.Node); isSuspect {
			suspects[id] = suspicion
		}
	}
	return suspects
}

// Access is what has decided, in a proxy's frozen state, which clients a group admits. The node
// judges whether that still holds, because only it knows the rules of later versions.
type Access struct {
	// CreatedAt tells a group from a later one of its name.
	CreatedAt time.Time    `json:"createdAt"`
	Service   *fsm.Service `json:"service"`
	// Passwords changes with the value of the service's secret for basic authentication.
	Passwords string `json:"passwords,omitempty"`
}

// Endpoints are the instances that a state routes to.
type Endpoints struct {
	Groups map[string][]*fsm.Instance `json:"groups"`
	// Shards has the maps of the groups that route by shard.
	Shards map[string]ShardMap `json:"shards,omitempty"`
}

// ShardMap is a keyspace with its shards, by number.
type ShardMap struct {
	Keyspace *fsm.Keyspace `json:"keyspace,omitempty"`
	Shards   []fsm.Shard   `json:"shards,omitempty"`
}

// ShardMapOf returns the map of a keyspace, or the zero value unless a group owns it.
func ShardMapOf(s *fsm.State, group, keyspace string) ShardMap {
	k, exists := s.Keyspaces.Get(keyspace)
	if !exists || k.Owners != group {
		return ShardMap{}
	}
	return ShardMap{Keyspace: k, Shards: s.ShardsOf(keyspace)}
}

// ShardsDigest changes with any [ShardMap] of a state.
func ShardsDigest(s *fsm.State) uint64 { return s.Keyspaces.Digest() + s.Shards.Digest() }

// EndpointsOf returns those of a state.
func EndpointsOf(s *fsm.State) *Endpoints {
	all := &Endpoints{Groups: map[string][]*fsm.Instance{}, Shards: map[string]ShardMap{}}
	for name, g := range s.Groups.All() {
		if g.Service != nil && g.Service.RouteByShard != nil {
			all.Shards[name] = ShardMapOf(s, name, g.Service.RouteByShard.Keyspace)
		}
		for _, i := range s.InstancesOf(name) {
			if _, isRouted := i.Endpoint(); isRouted && g.Service != nil {
				all.Groups[name] = append(all.Groups[name], i)
			}
		}
	}
	return all
}

// OmitRemoteLoopback removes the instances that a proxy on a node reaches only through their own nodes. A proxy that dials
// all addresses directly, like that of 0.8.0, would send their requests to whatever has the port on its own machine.
func (e *Endpoints) OmitRemoteLoopback(s *fsm.State, node string) {
	isRemoteLoopback := func(i *fsm.Instance) bool {
		address, err := netip.ParseAddrPort(i.Address)
		isLoopback := err == nil && address.Addr().IsLoopback()
		return isLoopback && i.Node != node && s.IsReachedThroughNode(i)
	}

	for name, instances := range e.Groups {
		e.Groups[name] = slices.DeleteFunc(instances, isRemoteLoopback)
	}
}

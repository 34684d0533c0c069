package client

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
)

// NodeUsage compares what is reserved on a node with what its machine uses.
type NodeUsage struct {
	// Node is the node's name.
	Node string `json:"node"`
	// Resources is the node's capacity for instances.
	Resources fsm.Resources `json:"resources"`
	// Reserved is the part of Resources that the instances' templates reserve. Placement considers only this.
	Reserved fsm.Resources `json:"reserved"`
	// Measured is omitted if the node does not respond, has just started, or runs a version that does not measure.
	Measured *MachineUsage `json:"measured,omitempty"`
}

// MachineUsage is what all programs on a node's machine use, measured every 10 seconds. If the node runs in a container or
// cgroup with a limit, the figures for that resource are those of the cgroup or the machine, whichever is fuller.
type MachineUsage struct {
	// CPU is the average number of busy cores since the previous measurement.
	CPU float64 `json:"cpu"`
	// CPUTotal is the number of cores.
	CPUTotal float64 `json:"cpuTotal"`
	// MemoryBytes is the memory in use, without cached files that the kernel can drop.
	MemoryBytes int64 `json:"memoryBytes"`
	// MemoryTotalBytes is the size of the memory.
	MemoryTotalBytes int64 `json:"memoryTotalBytes"`
	// OpenFiles is the number of the agent's file descriptors; Linux only.
	OpenFiles int64 `json:"openFiles,omitempty"`
	// OpenFilesLimit is the number of file descriptors that the agent may have; Linux only.
	OpenFilesLimit int64 `json:"openFilesLimit,omitempty"`
	// DockerDiskBytes is the unavailable space on the file system with Docker's images; omitted if the node cannot see it.
	DockerDiskBytes int64 `json:"dockerDiskBytes,omitempty"`
	// DockerDiskTotalBytes is the size of that file system.
	DockerDiskTotalBytes int64 `json:"dockerDiskTotalBytes,omitempty"`
	// DiskBytes is the unavailable space on the file system with the node's data directory.
	DiskBytes int64 `json:"diskBytes,omitempty"`
	// DiskTotalBytes is the size of that file system.
	DiskTotalBytes int64 `json:"diskTotalBytes,omitempty"`
}

// InstanceUsage compares what an instance reserves with what it uses.
type InstanceUsage struct {
	// Instance is the instance's ID.
	Instance string `json:"instance"`
	// Group is the name of its group.
	Group string `json:"group"`
	// Node is the name of its node.
	Node string `json:"node"`
	// Reserved is what its template reserves, which is also its limit.
	Reserved fsm.Resources `json:"reserved"`
	// Measured is omitted if the instance is not running or has just started, or if its node does not respond.
	Measured *ProcessUsage `json:"measured,omitempty"`
}

// ProcessUsage is what the processes of an instance use, measured every 2 seconds.
type ProcessUsage struct {
	// CPU is the average number of busy cores since the previous measurement.
	CPU float64 `json:"cpu"`
	// MemoryBytes is the resident memory.
	MemoryBytes int64 `json:"memoryBytes"`
	// OpenFiles is the number of file descriptors of the process that is closest to its own limit; omitted if it is unknown.
	OpenFiles int64 `json:"openFiles,omitempty"`
	// OpenFilesLimit is that process's limit.
	OpenFilesLimit int64 `json:"openFilesLimit,omitempty"`
}

// KeyspaceMemory is what a keyspace takes in memory, by the nodes' reports of the last few seconds.
type KeyspaceMemory struct {
	// Keyspace is the keyspace's name.
	Keyspace string `json:"keyspace"`
	// Bytes is the size of one copy of all keys and values, with an overhead for each key. It is 0 for a keyspace with owners.
	Bytes int64 `json:"bytes"`
	// DiskOnlyBytes is the part of Bytes that takes no memory: the large values of durable keys.
	DiskOnlyBytes int64 `json:"diskOnlyBytes,omitempty"`
}

// ListKeyspaceUsage lists a page of the keyspaces, with their memory.
func (c *Client) ListKeyspaceUsage(ctx context.Context, opts ...Option) (*List[KeyspaceMemory], error) {
	return c.get[List[KeyspaceMemory]](ctx, path("usage", "keyspaces"), opts)
}

// ListNodeUsage lists a page of the nodes, with their reserved and measured CPU and memory.
func (c *Client) ListNodeUsage(ctx context.Context, opts ...Option) (*List[NodeUsage], error) {
	return c.get[List[NodeUsage]](ctx, path("usage", "nodes"), opts)
}

// ListInstanceUsage lists a page of the instances, with their reserved and measured CPU and memory. It accepts the
// filters of [Client.ListInstances].
func (c *Client) ListInstanceUsage(ctx context.Context, opts ...Option) (*List[InstanceUsage], error) {
	return c.get[List[InstanceUsage]](ctx, path("usage", "instances"), opts)
}

package remote

import (
	"context"
	"crypto/rand"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
)

// InternalListeners reports where a proxy listens for internal services.
type InternalListeners interface {
	InternalPortOpen(addr netip.Addr, port int) bool
}

// Bridges asks the nodes of one machine about the internal ports on a Docker bridge or a loopback address that they
// share. Only one of them can open a port there, and it serves the instances of all.
type Bridges struct {
	cluster Cluster
	machine string
}

// bridgePorts asks which of some ports a node has open.
type bridgePorts struct {
	// Machine is needed because the bridges of different machines have the same addresses.
	Machine string     `json:"machine"`
	Gateway netip.Addr `json:"gateway"`
	Ports   []int      `json:"ports"`
}

// NewBridges returns the client of a node on a machine, as named by [NetworkStackID].
func NewBridges(c Cluster, machine string) *Bridges { return &Bridges{cluster: c, machine: machine} }

var processID = sync.OnceValue(rand.Text)

// NetworkStackID identifies this process's network namespace among those of all machines. Without /proc it
// identifies the process, which the nodes of `paceline dev` share.
func NetworkStackID() string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return processID()
	}

	namespace, err := os.Readlink("/proc/self/ns/net")
	if err != nil {
		return processID()
	}
	return strings.TrimSpace(string(boot)) + "/" + namespace
}

// Serve responds with the ports that this node has open.
func (b *Bridges) Serve(own InternalListeners) {
	callBridgePorts.Serve(b.cluster, func(_ context.Context, q bridgePorts) ([]int, error) {
		if q.Machine == "" || q.Machine != b.machine {
			return []int{}, nil
		}
		return slices.DeleteFunc(q.Ports, func(port int) bool { return !own.InternalPortOpen(q.Gateway, port) }), nil
	})
}

// Open returns the subset of ports that a node of this cluster has open at a gateway of this machine.
func (b *Bridges) Open(ctx context.Context, gateway netip.Addr, ports []int) (open []int) {
	request := bridgePorts{Machine: b.machine, Gateway: gateway, Ports: ports}
	for _, list := range callBridgePorts.Gather(ctx, b.cluster, request) {
		open = append(open, list...)
	}
	return open
}

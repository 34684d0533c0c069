package remote

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/internal/rpc"
)

// neighborsLife is how long the list of a machine's nodes is reused.
const neighborsLife = time.Second

// Callers asks the other nodes of this machine which of their instances has connected to an internal service. A node
// that is alone on its machine makes no call.
type Callers struct {
	cluster Cluster
	machine string
	status  func() cluster.Status

	mu        sync.Mutex
	neighbors []string
	listedAt  time.Time
}

// callerRequest describes a connection to an internal service.
type callerRequest struct {
	// Machine is needed because the same addresses are another connection on another machine.
	Machine string         `json:"machine"`
	Service string         `json:"service"`
	From    netip.AddrPort `json:"from"`
	To      netip.AddrPort `json:"to"`
}

// NewCallers returns the client of a node on a machine, as named by [NetworkStackID].
func NewCallers(c Cluster, machine string, status func() cluster.Status) *Callers {
	return &Callers{cluster: c, machine: machine, status: status}
}

// Serve responds with the instance that find returns.
func (c *Callers) Serve(find func(ctx context.Context, service string, from, to netip.AddrPort) (id string)) {
	callCaller.Serve(c.cluster, func(ctx context.Context, q callerRequest) (rpc.Text, error) {
		if q.Machine != c.machine {
			return "", nil
		}
		return rpc.Text(find(ctx, q.Service, q.From, q.To)), nil
	})
}

// Find returns the ID of a neighbor's instance that has opened a connection, or "". It skips a node that does not respond.
func (c *Callers) Find(ctx context.Context, service string, from, to netip.AddrPort) (id string) {
	request := callerRequest{Machine: c.machine, Service: service, From: from, To: to}
	for _, node := range c.listNeighbors() {
		found, err := callCaller.Ask(ctx, c.cluster.Call, node, request)
		if err == nil && found != "" {
			return string(found)
		}
	}
	return ""
}

func (c *Callers) listNeighbors() []string {
	c.mu.Lock()
	defer c.mu.Unlock()

	if time.Since(c.listedAt) >= neighborsLife {
		c.neighbors, c.listedAt = neighborsIn(c.status()), time.Now()
	}
	return c.neighbors
}

// neighborsIn returns the other live members whose peer address is on loopback, or has the same host as this node's.
func neighborsIn(s cluster.Status) (names []string) {
	own := slices.IndexFunc(s.Members, func(m cluster.Member) bool { return m.Name == s.Node })
	if own < 0 {
		return nil
	}
	ownHost, _, _ := net.SplitHostPort(s.Members[own].Peer)

	for _, m := range s.Members {
		host, _, err := net.SplitHostPort(m.Peer)
		isHere := err == nil && (host == ownHost || net.ParseIP(host).IsLoopback())
		if isHere && m.Name != s.Node && m.Status == cluster.StatusAlive {
			names = append(names, m.Name)
		}
	}
	return names
}

package node

import (
	"context"
	"log/slog"
	"net/netip"

	"github.com/pacelinehq/paceline/internal/node/remote"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

// NewInternalPorts returns the internal ports of a node on the machine "here".
func NewInternalPorts(name string, c remote.Cluster, loopback netip.Addr, proxy internalProxy, engine bridgeFinder) *internalPorts {
	return &internalPorts{
		node: name, state: c.State, loopback: loopback, proxy: proxy, engine: engine, log: slog.New(slog.DiscardHandler),
		shared: remote.NewBridges(c, "here"), open: map[docker.Bridge]map[string]bool{},
	}
}

// Run keeps the bridges open until ctx ends.
func (p *internalPorts) Run(ctx context.Context) { p.run(ctx) }

package docker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/internal/sys/listeners"
)

// A port that a container does not declare is not published. The node reaches it at the container's address on the
// engine's bridge. See ADR 114.

// plainRuntimes are the runtimes whose containers use the machine's kernel, so that /proc shows their sockets. Podman
// reports "oci", and uses one of the others unless it is told not to.
var plainRuntimes = []string{"runc", "docker-runc", "io.containerd.runc.v2", "crun", "oci", "nvidia", "youki"}

// location is where the node reaches a container.
type location struct {
	// address is on the engine's bridge.
	address netip.Addr
	runtime string
}

// mayHideSockets reports whether the container may have a kernel of its own, as under gVisor or Kata.
func (l location) mayHideSockets() bool {
	return l.runtime != "" && !slices.Contains(plainRuntimes, l.runtime)
}

// ListeningPorts returns the sorted TCP ports at which [Driver.DialInstance] can reach a container's programs.
func (d *Driver) ListeningPorts(ctx context.Context, id string) (ports []int, _ error) {
	c, at, err := d.locate(ctx, id) // first, because the PID of a remote engine is another process here
	if err != nil {
		return nil, err
	}

	sockets, err := listeners.Of(c.current().PID)
	if err != nil {
		return nil, fmt.Errorf("the node cannot read /proc of its containers: %w", err)
	}
	for _, s := range sockets {
		if s.Addr().IsUnspecified() || s.Addr() == at.address {
			ports = append(ports, int(s.Port()))
		}
	}

	if len(ports) == 0 && at.mayHideSockets() {
		return nil, fmt.Errorf("the node sees no open port, but the runtime %s may hide them", at.runtime)
	}

	slices.Sort(ports)
	return slices.Compact(ports), nil
}

// DialInstance connects to a port of a running container, whether that is published or not.
func (d *Driver) DialInstance(ctx context.Context, id string, port int) (*net.TCPConn, error) {
	c, at, err := d.locate(ctx, id)
	if err != nil {
		return nil, err
	}

	conn, err := new(net.Dialer).DialContext(ctx, "tcp", netip.AddrPortFrom(at.address, uint16(port)).String())
	if err != nil {
		return nil, err
	}
	if err := c.checkHoldsAddress(); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn.(*net.TCPConn), nil
}

// locate returns a running container with its location. It asks the engine only until that has succeeded once.
func (d *Driver) locate(ctx context.Context, id string) (*container, location, error) {
	c, err := d.get(id)
	if err == nil {
		err = c.checkHoldsAddress()
	}
	if err != nil {
		return nil, location{}, err
	}
	if known := c.location.Load(); known != nil {
		return c, *known, nil
	}

	at, err := d.findLocation(ctx, c)
	if err != nil {
		return nil, location{}, fmt.Errorf("the node cannot reach the container's own address: %w", err)
	}
	c.location.Store(&at)
	return c, at, nil
}

// checkHoldsAddress returns an error if the engine may have given the container's address to another container.
func (c *container) checkHoldsAddress() error {
	switch {
	case c.hasEnded():
		return errors.New("the container has exited")
	case c.outOfReach.Load():
		return unavailable("is not responding")
	}
	return nil
}

// findLocation returns a container's location in its first network, if that has a bridge on this machine. With a
// rootless or remote engine, the same address would lead to something else.
func (d *Driver) findLocation(ctx context.Context, c *container) (location, error) {
	found, err := c.inspect(ctx)
	if err != nil {
		return location{}, err
	}

	name := string(found.HostConfig.NetworkMode)
	var networks []string // the default one needs no permission of the operator
	if name != defaultNetwork {
		networks = []string{name}
	}
	if _, err := d.Bridge(ctx, networks); err != nil {
		return location{}, err
	}

	address := valueOf(found.Networks[name]).IPAddress
	if !address.IsValid() || address.IsLoopback() || address.IsUnspecified() {
		return location{}, fmt.Errorf("it has no address in network %s", name)
	}
	return location{address: address, runtime: found.HostConfig.Runtime}, nil
}

// RelayNetworks returns the networks whose containers can connect to a group's relay now, named as by [HostNames].
func (d *Driver) RelayNetworks(ctx context.Context, group string) (networks []string, err error) {
	err = d.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		result, err := api.ContainerInspect(ctx, d.relayName(group), client.ContainerInspectOptions{})
		for name := range valueOf(result.Container.NetworkSettings).Networks {
			networks = append(networks, strings.TrimPrefix(name, d.namesPrefix()))
		}
		return err
	})
	return networks, err
}

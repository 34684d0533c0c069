package docker

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// defaultNetwork is that of a container whose template names none.
	defaultNetwork = "bridge"
	// deviceOption names the device of a bridge network. Without it, the name comes from the network's ID.
	deviceOption = "com.docker.network.bridge.name"
)

// devices describes this machine's network devices.
var devices = os.DirFS("/sys/class/net")

// Bridge is a network device at which containers reach this machine.
type Bridge struct {
	// Gateway is this machine's address on the device.
	Gateway netip.Addr
	Device  string
}

// Exists reports whether this machine still has the device with its address. It is true while the system cannot
// tell, as when file descriptors have run out. It does not ask the engine.
func (b Bridge) Exists() bool {
	all, err := net.Interfaces()
	if err != nil {
		return true
	}

	i := slices.IndexFunc(all, func(device net.Interface) bool { return device.Name == b.Device })
	if i < 0 {
		return false
	}

	addresses, err := all[i].Addrs()
	return err != nil || slices.Contains(ipv4Of(addresses), b.Gateway)
}

// Bridge returns the bridge of the first of a container's networks that has one on this machine.
func (d *Driver) Bridge(ctx context.Context, networks []string) (Bridge, error) {
	err := d.checkNetworks(ctx, networks)
	if err != nil {
		return Bridge{}, err
	}

	if d.isRootless(ctx) { // a device of the right name would be that of another engine
		return Bridge{}, unavailable("is rootless, so its containers cannot use links or durable keys; use an engine that runs as root, or deploy the program as a process")
	}

	if len(networks) == 0 {
		networks = []string{defaultNetwork}
	}

	var first error
	for _, name := range networks {
		found, err := d.inspectNetwork(ctx, name)
		if err != nil {
			return Bridge{}, err
		}

		b, err := bridgeOf(found)
		if err == nil {
			return b, nil
		}
		first = cmp.Or(first, err)
	}
	return Bridge{}, first
}

func (d *Driver) inspectNetwork(ctx context.Context, name string) (found network.Inspect, err error) {
	err = d.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		result, err := api.NetworkInspect(ctx, name, client.NetworkInspectOptions{})
		found = result.Network
		return err
	})
	return found, err
}

// isRootless reports whether the engine says that it is rootless. A proxy in front of the socket may refuse the question.
func (d *Driver) isRootless(ctx context.Context) bool {
	var result client.SystemInfoResult
	err := d.engine.call(ctx, func(ctx context.Context, api *client.Client) (err error) {
		result, err = api.Info(ctx, client.InfoOptions{})
		return err
	})
	return err == nil && slices.Contains(result.Info.SecurityOptions, "name=rootless")
}

// bridgeOf returns the bridge of a network. Its remedies are in the messages, because an instance's reason has no hint.
func bridgeOf(n network.Inspect) (Bridge, error) {
	if n.Driver != "bridge" {
		return Bridge{}, fsm.Errorf(fsm.Invalid, "network", n.Name, "has type %s, but links and durable keys need a bridge network; add one with --security-group", n.Driver)
	}

	// The gateway is read from the device: engines omit it unless it was configured.
	var subnets []netip.Prefix
	for _, c := range n.IPAM.Config {
		subnets = append(subnets, c.Subnet)
	}

	device := cmp.Or(n.Options[deviceOption], fmt.Sprintf("br-%.12s", n.ID))
	b, ok := findBridge(device, subnets)
	if !ok {
		return Bridge{}, fsm.Errorf(fsm.Unavailable, "network", n.Name,
			"has no bridge %s with an IPv4 gateway on this machine, which links and durable keys need; "+
				"run the node on the host of an engine that is not rootless, remote or in a VM", device)
	}

	uplink := uplinkOf(devices, device)
	if uplink != "" {
		return Bridge{}, fsm.Errorf(fsm.Unavailable, "network", n.Name,
			"is bridged to %s, so other machines could reach internal services on it; links and durable keys need another network, from `docker network create`", uplink)
	}
	return b, nil
}

// findBridge returns a device of this machine, if it has an IPv4 address in one of the subnets.
func findBridge(name string, subnets []netip.Prefix) (Bridge, bool) {
	device, err := net.InterfaceByName(name)
	if err != nil {
		return Bridge{}, false
	}

	addresses, _ := device.Addrs() // none, if it has just been removed
	for _, own := range ipv4Of(addresses) {
		if slices.ContainsFunc(subnets, func(subnet netip.Prefix) bool { return subnet.Contains(own) }) {
			return Bridge{Gateway: own, Device: name}, true
		}
	}
	return Bridge{}, false
}

func ipv4Of(addresses []net.Addr) (list []netip.Addr) {
	for _, address := range addresses {
		own, err := netip.ParsePrefix(address.String())
		if err == nil && own.Addr().Is4() {
			list = append(list, own.Addr())
		}
	}
	return list
}

// uplinkOf returns a port of a bridge that leads out of the machine, or "": a network card, or a VLAN or bond on top of one.
func uplinkOf(devices fs.FS, bridge string) string {
	ports, _ := fs.ReadDir(devices, path.Join(bridge, "brif"))
	for _, port := range ports {
		entries, _ := fs.ReadDir(devices, port.Name())
		for _, e := range entries {
			if e.Name() == "device" || strings.HasPrefix(e.Name(), "lower_") {
				return port.Name()
			}
		}
	}
	return ""
}

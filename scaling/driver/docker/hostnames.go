package docker

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// HostNames says under which names containers reach groups. Each name leads to a relay: a container of the node's own
// binary, which gets its connections from the node. See ADR 90.
type HostNames interface {
	// NetworkOf returns the network in which an instance gets its names, or "", and whether it must not start without them.
	NetworkOf(id string) (network string, isRequired bool)
	// OwnNames returns the names that stand for an instance itself.
	OwnNames(id string) []string
	// Networks returns the names in each network that is in use, with the group that each leads to.
	Networks() map[string]map[string]string
	// Dir is the directory that relays need.
	Dir() string
	// Await returns once the relay of a group is ready.
	Await(ctx context.Context, group string) error
}

const (
	// namesLock is the key for [Driver.lock]. No instance has this id.
	namesLock = "the host names"
	// relayTimeout is how long a launch waits for relays that have started.
	relayTimeout = 30 * time.Second

	// Each network is a /23 of 198.18.0.0/15, which is reserved for benchmarks. The engine's own pools have room for
	// only 30 networks, and allow no fixed addresses. Relays have the lower half, and instances the upper one.
	subnets       = 256
	subnetBits    = 23
	createRetries = 8
)

// namesPrefix begins the names of this node's networks and relays. Instances have a dash in place of the dot, and so
// cannot pass for a relay, as they could by a label of their image.
func (d *Driver) namesPrefix() string { return "paceline-" + d.owner + "." }

// addOwnNames lets a program listen on its own name, as Kafka and etcd do. A relay's address would not be its own.
func (d *Driver) addOwnNames(req client.ContainerCreateOptions, s driver.Spec) {
	if d.cfg.HostNames == nil || s.Isolated {
		return
	}

	for _, name := range d.cfg.HostNames.OwnNames(s.ID) {
		if name != req.Config.Hostname { // that one has the container's address
			req.HostConfig.ExtraHosts = append(req.HostConfig.ExtraHosts, name+":0.0.0.0")
		}
	}
}

// joinNames connects a container that has not started to the network of its names, once they work.
func (d *Driver) joinNames(ctx context.Context, c *container, s driver.Spec) error {
	if d.cfg.HostNames == nil || s.Isolated {
		return nil
	}
	key, isRequired := d.cfg.HostNames.NetworkOf(s.ID)
	if key == "" {
		return nil
	}

	err := d.provideNames(ctx, key)
	if err == nil {
		err = d.connect(ctx, d.namesPrefix()+key, c.name, nil)
	}

	switch {
	case err == nil:
		return nil
	case isRequired || ctx.Err() != nil:
		return fsm.Errorf(fsm.Unavailable, "instance", s.ID, "cannot get the host names of its project: %v", d.withSELinuxNote(ctx, err))
	}
	d.cfg.Logger.Warn("a container gets its links only as variables, not as host names", "instance", s.ID, "error", err)
	return nil
}

// provideNames creates a network with its relays, and waits for them.
func (d *Driver) provideNames(ctx context.Context, key string) error {
	groups, err := d.buildNetwork(ctx, key)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	for _, group := range groups {
		if d.cfg.HostNames.Await(ctx, group) != nil {
			return unavailable("has started the relay of group %s, but that does not reach the node; see: docker logs %s", group, d.relayName(group))
		}
	}
	return nil
}

// buildNetwork returns the groups that have names in a network.
func (d *Driver) buildNetwork(ctx context.Context, key string) ([]string, error) {
	if err := d.lock(ctx, namesLock); err != nil {
		return nil, err
	}
	defer d.unlock(namesLock)
	d.hasNoNames = false

	name, names := d.namesPrefix()+key, d.cfg.HostNames.Networks()[key]
	_, err := d.inspectNetwork(ctx, name)
	if isNotFound(err) {
		err = d.createNetwork(ctx, name)
	}
	if err != nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(aliasesByGroup(names))), d.attachRelays(ctx, name, names)
}

// createNetwork makes a bridge that leads nowhere: the machine has no address on it, and routes nothing from it.
func (d *Driver) createNetwork(ctx context.Context, name string) (err error) {
	// Another node on this engine may take the same subnet. While the engine creates or removes that network, it holds
	// the subnet without listing it. So no subnet is tried twice.
	var tried []netip.Prefix
	for range createRetries {
		err = d.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
			all, err := api.NetworkList(ctx, client.NetworkListOptions{})
			if err != nil {
				return err
			}

			subnet := freeSubnet(name, all.Items, tried)
			tried = append(tried, subnet)

			upper := subnet.Addr().As4()
			upper[2]++
			_, err = api.NetworkCreate(ctx, name, client.NetworkCreateOptions{
				Driver: "bridge", Internal: true, Labels: map[string]string{labelOwner: d.owner},
				Options: map[string]string{"com.docker.network.bridge.inhibit_ipv4": "true"},
				IPAM: &network.IPAM{Config: []network.IPAMConfig{
					{Subnet: subnet, Gateway: subnet.Addr().Next(), IPRange: netip.PrefixFrom(netip.AddrFrom4(upper), subnetBits+1)},
				}},
			})
			return err
		})
		if !mentions(err, "overlap") {
			break
		}
	}
	return err
}

// freeSubnet returns an untried subnet that no network overlaps. If there is none, the engine refuses the one that it returns.
func freeSubnet(name string, networks []network.Summary, tried []netip.Prefix) (subnet netip.Prefix) {
	overlaps := func(n network.Summary) bool {
		return slices.ContainsFunc(n.IPAM.Config, func(c network.IPAMConfig) bool { return c.Subnet.Overlaps(subnet) })
	}

	for step := range uint32(subnets) {
		k := (crc32.ChecksumIEEE([]byte(name)) + step) % subnets
		subnet = netip.PrefixFrom(netip.AddrFrom4([4]byte{198, byte(18 + k/128), byte(k % 128 * 2), 0}), subnetBits)
		if !slices.Contains(tried, subnet) && !slices.ContainsFunc(networks, overlaps) {
			break
		}
	}
	return subnet
}

// UpdateHostNames makes the networks and relays agree with [Config].HostNames, which must be up to date. It creates no
// network, and leaves one alone that is no longer wanted but still has an instance.
func (d *Driver) UpdateHostNames(ctx context.Context) error {
	return d.updateNames(ctx, d.cfg.HostNames.Networks)
}

// removeIdleNames runs when the node stops. If no instance runs on, the node may never return to remove them.
func (d *Driver) removeIdleNames() {
	if d.cfg.HostNames == nil || HasRunning(d.cfg.Dir) {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), briefly)
	defer cancel()
	if err := d.updateNames(ctx, func() map[string]map[string]string { return nil }); err != nil {
		d.cfg.Logger.Debug("cannot remove the relays of containers", "error", err)
	}
}

// updateNames asks for the networks only when it is its turn, so that it knows those of all launches before.
func (d *Driver) updateNames(ctx context.Context, networks func() map[string]map[string]string) error {
	if err := d.lock(ctx, namesLock); err != nil {
		return err
	}
	defer d.unlock(namesLock)
	if d.hasNoNames {
		return nil
	}

	var list client.NetworkListResult
	err := d.engine.call(ctx, func(ctx context.Context, api *client.Client) (err error) {
		list, err = api.NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("label", labelOwner+"="+d.owner)})
		return err
	})
	if err != nil {
		return err
	}

	wanted := networks()
	for _, n := range list.Items {
		if names, isWanted := wanted[strings.TrimPrefix(n.Name, d.namesPrefix())]; isWanted {
			err = errors.Join(err, d.detachRelays(ctx, n.Name, names), d.attachRelays(ctx, n.Name, names))
		} else {
			err = errors.Join(err, d.removeNetwork(ctx, n.Name))
		}
	}

	err = cmp.Or(err, d.removeUnusedRelays(ctx))
	d.hasNoNames = err == nil && len(list.Items) == 0
	return err
}

// removeNetwork removes a network that has only relays.
func (d *Driver) removeNetwork(ctx context.Context, name string) error {
	found, err := d.inspectNetwork(ctx, name)
	if err != nil || len(d.relaysIn(found)) < len(found.Containers) {
		return err
	}

	if err := d.detachRelays(ctx, name, nil); err != nil {
		return err
	}
	return d.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		_, err := api.NetworkRemove(ctx, found.ID, client.NetworkRemoveOptions{})
		return err
	})
}

func (d *Driver) connect(ctx context.Context, name, container string, settings *network.EndpointSettings) error {
	return d.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		_, err := api.NetworkConnect(ctx, name, client.NetworkConnectOptions{Container: container, EndpointConfig: settings})
		return err
	})
}

func (d *Driver) disconnect(ctx context.Context, name, container string) error {
	return d.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		_, err := api.NetworkDisconnect(ctx, name, client.NetworkDisconnectOptions{Container: container, Force: true})
		return err
	})
}

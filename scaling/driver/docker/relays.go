package docker

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"hash/crc32"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	containertypes "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/internal/sys/durable"
	"github.com/pacelinehq/paceline/scaling/instance/relay"
)

const (
	labelRelayDir = "paceline.relay-dir"
	relayUser     = "65534:65534"
	// relayMemory is enough for the most connections that a relay takes.
	relayMemory = 768 << 20
	// A network has relayAddresses for relays, after its own and its gateway's.
	firstRelayAddress = 2
	relayAddresses    = 253
)

// relayName names the one relay of a group on this node. It is in each network that has a name for the group.
func (d *Driver) relayName(group string) string { return d.namesPrefix() + "relay." + group }

// relaysIn returns the addresses of the running relays in a network, by group.
func (d *Driver) relaysIn(n network.Inspect) map[string]netip.Addr {
	relays := map[string]netip.Addr{}
	for _, e := range n.Containers {
		if group, isRelay := strings.CutPrefix(e.Name, d.relayName("")); isRelay {
			relays[group] = e.IPv4Address.Addr()
		}
	}
	return relays
}

func aliasesByGroup(names map[string]string) map[string][]string {
	aliases := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		aliases[names[name]] = append(aliases[names[name]], name)
	}
	return aliases
}

// detachRelays takes the relays out of a network that none of its names leads to.
func (d *Driver) detachRelays(ctx context.Context, name string, names map[string]string) error {
	found, err := d.inspectNetwork(ctx, name)
	wanted := aliasesByGroup(names)
	for group := range d.relaysIn(found) {
		if wanted[group] == nil {
			err = errors.Join(err, d.disconnect(ctx, name, d.relayName(group)))
		}
	}
	return err
}

// attachRelays gives a network the relays for some names. A relay keeps its address, because some programs look a
// name up only once.
func (d *Driver) attachRelays(ctx context.Context, name string, names map[string]string) error {
	found, err := d.inspectNetwork(ctx, name)
	if err != nil {
		return err
	}

	wanted, addresses := aliasesByGroup(names), d.relaysIn(found)
	for _, group := range slices.Sorted(maps.Keys(wanted)) {
		if !addresses[group].IsValid() {
			addresses[group] = relayAddress(found, group, addresses)
		}

		settings := &network.EndpointSettings{Aliases: wanted[group], IPAMConfig: &network.EndpointIPAMConfig{IPv4Address: addresses[group]}}
		err = errors.Join(err, d.attachRelay(ctx, name, group, settings))
	}
	return err
}

// relayAddress returns a free address that depends on the group, so that a relay which is replaced gets the same.
func relayAddress(n network.Inspect, group string, taken map[string]netip.Addr) (address netip.Addr) {
	if len(n.IPAM.Config) == 0 || !n.IPAM.Config[0].Subnet.Addr().Is4() {
		return address // the engine chooses
	}

	bytes := n.IPAM.Config[0].Subnet.Addr().As4()
	for step := range uint32(relayAddresses) {
		bytes[3] = byte(firstRelayAddress + (crc32.ChecksumIEEE([]byte(group))+step)%relayAddresses)
		address = netip.AddrFrom4(bytes)
		if !slices.Contains(slices.Collect(maps.Values(taken)), address) {
			break
		}
	}
	return address
}

// attachRelay makes a group's relay run, and be in a network with some settings.
func (d *Driver) attachRelay(ctx context.Context, name, group string, settings *network.EndpointSettings) error {
	dirID, err := d.relayDirID()
	if err != nil {
		return err
	}

	var found containertypes.InspectResponse
	err = d.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		result, err := api.ContainerInspect(ctx, d.relayName(group), client.ContainerInspectOptions{})
		found = result.Container
		return err
	})

	switch {
	case isNotFound(err):
		return d.startRelay(ctx, name, group, dirID, settings)
	case err != nil:
		return err
	case !valueOf(found.State).Running || valueOf(found.Config).Labels[labelRelayDir] != dirID:
		if err := d.removeRelay(ctx, found.ID); err != nil {
			return err
		}
		return d.startRelay(ctx, name, group, dirID, settings)
	}

	if present := valueOf(found.NetworkSettings).Networks[name]; present != nil {
		isOwn := func(alias string) bool { return alias == valueOf(found.Config).Hostname } // the engine adds it
		if slices.Equal(slices.Sorted(slices.Values(slices.DeleteFunc(present.Aliases, isOwn))), settings.Aliases) {
			return nil
		}
		if err := d.disconnect(ctx, name, found.ID); err != nil {
			return err
		}
	}
	return d.connect(ctx, name, found.ID, settings)
}

// relayDirID identifies the directory of the node's socket. A relay that has mounted an earlier one, which was lost with
// the node's data, can never reach the node again.
func (d *Driver) relayDirID() (string, error) {
	file := filepath.Join(d.cfg.HostNames.Dir(), "id")
	id, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		id = []byte(rand.Text())
		err = cmp.Or(os.MkdirAll(filepath.Dir(file), 0o700), durable.WriteFile(file, id))
	}
	return string(id), err
}

func (d *Driver) startRelay(ctx context.Context, name, group, dirID string, settings *network.EndpointSettings) error {
	image, err := d.ownImage(ctx)
	if err != nil {
		return err
	}

	req := client.ContainerCreateOptions{
		Name: d.relayName(group),
		Config: &containertypes.Config{
			Image: image, User: relayUser, Entrypoint: []string{ownProgram, relay.Command, group},
			Labels: map[string]string{labelOwner: d.owner, labelRelayDir: dirID},
		},
		HostConfig: &containertypes.HostConfig{
			NetworkMode: containertypes.NetworkMode(name), ReadonlyRootfs: true, SecurityOpt: []string{"no-new-privileges"}, CapDrop: []string{"ALL"},
			Resources: containertypes.Resources{Memory: relayMemory, MemorySwap: relayMemory},
			Mounts:    []mount.Mount{{Type: mount.TypeBind, Source: d.cfg.HostNames.Dir(), Target: relay.MountPath, ReadOnly: true}},
			Sysctls:   map[string]string{"net.ipv4.ip_unprivileged_port_start": "0", "net.ipv4.ip_forward": "0"},
			LogConfig: containertypes.LogConfig{Type: "json-file", Config: map[string]string{"max-size": "256k", "max-file": "2"}},
		},
		NetworkingConfig: &network.NetworkingConfig{EndpointsConfig: map[string]*network.EndpointSettings{name: settings}},
	}
	return d.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		created, err := api.ContainerCreate(ctx, req)
		if err == nil {
			_, err = api.ContainerStart(ctx, created.ID, client.ContainerStartOptions{})
		}
		return err
	})
}

// removeUnusedRelays removes the relays that have ended, or are in no network.
func (d *Driver) removeUnusedRelays(ctx context.Context) error {
	var list client.ContainerListResult
	err := d.engine.call(ctx, func(ctx context.Context, api *client.Client) (err error) {
		list, err = api.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: client.Filters{}.Add("label", labelOwner+"="+d.owner)})
		return err
	})

	isRelay := func(name string) bool { return strings.HasPrefix(name, "/"+d.relayName("")) }
	for _, found := range list.Items {
		isUnused := found.State != containertypes.StateRunning || len(valueOf(found.NetworkSettings).Networks) == 0
		if isUnused && slices.ContainsFunc(found.Names, isRelay) {
			err = cmp.Or(err, d.removeRelay(ctx, found.ID))
		}
	}
	return err
}

func (d *Driver) removeRelay(ctx context.Context, id string) error {
	return (&container{name: id, engine: d.engine}).remove(ctx)
}

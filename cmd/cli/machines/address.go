package machines

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/cmd/cli/ssh"
	"github.com/pacelinehq/paceline/cmd/node/privatenet"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/nodeaddr"
)

// tunnelSubnets are tried in turn, until one overlaps no route of any machine.
var tunnelSubnets = []string{privatenet.DefaultSubnet, "172.29.0.0/16", "10.87.0.0/16", "192.168.192.0/20"}

func isPublic(ip netip.Addr) bool { return !nodeaddr.IsPrivate(ip) }

// chooseAddresses gives each machine the address at which the others reach it. network is that of the cluster, or nil.
func chooseAddresses(all []*machine, given map[ssh.Target]netip.Addr, network *privatenet.Network) error {
	wantsPrivate := network != nil && !network.HasWireGuard()
	for _, m := range all {
		m.address = m.ownAddress(given[m.target], wantsPrivate)
	}

	// A cloud may map a machine's public address to a private one, which machines elsewhere cannot reach.
	hasPublic := slices.ContainsFunc(addressesOf(all), isPublic)
	for _, m := range all {
		host, _ := netip.ParseAddr(m.target.Host)
		isChosen := m.claim != nil || m.network != nil || given[m.target].IsValid()
		if hasPublic && !wantsPrivate && !isChosen && host.IsGlobalUnicast() && isPublic(host) {
			m.address = host
		}
	}

	for k, m := range all {
		first := slices.Index(addressesOf(all), m.address)
		hint := fmt.Sprintf("name its address with --address %s=IP", m.target)
		switch {
		case !m.address.IsValid():
			return failure(fsm.Invalid, "%s has no address that other machines could reach", m.target).WithHint("%s", hint)
		case given[m.target].IsValid() && given[m.target] != m.address:
			return failure(fsm.Conflict, "%s is already set up with the address %s", m.target, m.address).WithHint("omit --address")
		case first < k:
			return failure(fsm.Invalid, "%s and %s have the same address, %s", all[first].target, m.target, m.address).
				WithHint("name each machine once; if these are two machines, %s", hint)
		case wantsPrivate && isPublic(m.address):
			return failure(fsm.Invalid, "%s has the public address %s, but the cluster uses private ones, without a tunnel", m.target, m.address).
				WithHint("connect it to the network of the other machines, and %s", hint)
		}
	}
	return nil
}

// ownAddress returns the best of the addresses that a machine knows of, or zero.
func (m *machine) ownAddress(given netip.Addr, wantsPrivate bool) netip.Addr {
	switch {
	case m.claim != nil:
		return m.claim.Address
	case m.network != nil:
		return m.network.Address
	case given.IsValid():
		return given
	}

	host, _ := netip.ParseAddr(m.target.Host)
	preferences := []func(netip.Addr) bool{
		func(ip netip.Addr) bool { return ip == host && (!wantsPrivate || !isPublic(ip)) },
		func(ip netip.Addr) bool { return ip.Is4() && isPublic(ip) != wantsPrivate },
		netip.Addr.Is4,
		netip.Addr.IsValid,
	}
	for _, isPreferred := range preferences {
		if k := slices.IndexFunc(m.addresses, isPreferred); k >= 0 {
			return m.addresses[k]
		}
	}
	return netip.Addr{}
}

// chooseSubnet returns the subnet of the tunnel, or zero if the machines need none. network is that of the cluster, or nil.
func chooseSubnet(all []*machine, network *privatenet.Network) (netip.Prefix, error) {
	if network != nil && !network.HasWireGuard() {
		return netip.Prefix{}, nil
	}
	if network == nil && !slices.ContainsFunc(addressesOf(all), isPublic) {
		return netip.Prefix{}, nil
	}

	candidates := tunnelSubnets
	if network != nil {
		candidates = []string{network.Subnet.String()}
	}

	var user *machine
	for _, text := range candidates {
		subnet := netip.MustParsePrefix(text)
		k := slices.IndexFunc(all, func(m *machine) bool { return m.network == nil && slices.ContainsFunc(m.routes, subnet.Overlaps) })
		if k < 0 {
			return subnet, nil
		}
		user = all[k]
	}
	return netip.Prefix{}, failure(fsm.Conflict, "a route of %s overlaps the tunnel's subnet (%s)", user.target, strings.Join(candidates, ", "))
}

// checkNetwork refuses a machine whose private network has a machine that this command does not know. That machine would
// not admit the new ones, or would get access to them.
func (m *machine) checkNetwork(known []netip.Addr) error {
	if m.network == nil {
		return nil
	}

	for _, other := range m.network.Machines {
		address := other.Range.Addr()
		if other.Range.IsSingleIP() && !slices.Contains(known, address) {
			return failure(fsm.Conflict, "the private network of %s has the machine %s, which this computer does not know", m.target, address).
				WithHint("name it in paceline cluster add or create; if it is gone, remove its node with paceline node remove, "+
					"and run on each machine: sudo paceline network remove %s", address)
		}
	}
	return nil
}

// chooseNames gives each machine its node's name: the recorded one, or else its host name, with a number if that is taken.
func chooseNames(all []*machine, taken []string) {
	for _, m := range all {
		if m.claim != nil {
			m.node = m.claim.Node
			taken = append(taken, m.node)
		}
	}

	for _, m := range all {
		if m.claim != nil {
			continue
		}

		base, _, _ := strings.Cut(strings.ToLower(m.hostName), ".")
		if !fsm.ValidName(base + "-999") {
			base = "node"
		}
		m.node = base
		for n := 2; slices.Contains(taken, m.node) || !fsm.ValidName(m.node); n++ {
			m.node = fmt.Sprintf("%s-%d", base, n)
		}
		taken = append(taken, m.node)
	}
}

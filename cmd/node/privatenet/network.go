package privatenet

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/nodeaddr"
)

// keySize is the length of a WireGuard key in bytes.
const keySize = 32

// Machine is a member of the network, or a private range of them.
type Machine struct {
	// Range has a single address, unless it stands for several machines.
	Range netip.Prefix `json:"range"`
	// PublicKey is its WireGuard key, or empty if that is not known.
	PublicKey string `json:"publicKey,omitempty"`
}

// ParseMachine reads IP, IP=PUBLICKEY or a private range.
func ParseMachine(text string) (Machine, error) {
	address, key, hasKey := strings.Cut(text, "=")
	m := Machine{PublicKey: key}
	if ip, err := netip.ParseAddr(address); err == nil && ip.Zone() == "" {
		m.Range = netip.PrefixFrom(ip.Unmap(), ip.Unmap().BitLen())
	} else if prefix, err := netip.ParsePrefix(address); err == nil {
		m.Range = prefix.Masked()
	}

	if !m.isValid() || (hasKey && key == "") {
		return Machine{}, failure(fsm.Invalid, "%.100q is not an IP address, IP=KEY or a private range", text).
			WithHint("list the machines' addresses, such as: paceline network setup 203.0.113.1 203.0.113.2")
	}
	return m, nil
}

func (m Machine) isValid() bool {
	first := m.Range.Addr()
	if !m.Range.IsValid() || !first.IsGlobalUnicast() || first.Is4In6() {
		return false
	}
	if !m.Range.IsSingleIP() {
		return m.PublicKey == "" && nodeaddr.IsPrivateRange(m.Range)
	}
	return m.PublicKey == "" || decodeKey(m.PublicKey) != nil
}

// decodeKey returns nil unless text is a key exactly as wg prints it. The decoder alone would skip line breaks.
func decodeKey(text string) []byte {
	key, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(key) != keySize || base64.StdEncoding.EncodeToString(key) != text {
		return nil
	}
	return key
}

// address returns the machine's address or range, as users write it.
func (m Machine) address() string {
	if m.Range.IsSingleIP() {
		return m.Range.Addr().String()
	}
	return m.Range.String()
}

// String returns the machine as [ParseMachine] reads it.
func (m Machine) String() string {
	if m.PublicKey == "" {
		return m.address()
	}
	return m.address() + "=" + m.PublicKey
}

// NodeSettings are the flags of the node that the firewall depends on, and the ports that follow from them.
type NodeSettings struct {
	PortBase int `json:"portBase"`
	// PublicPorts are those of the API and the proxy. NodePorts are the node's other ones.
	PublicPorts []int `json:"publicPorts"`
	NodePorts   []int `json:"nodePorts"`

	FirstInstancePort int `json:"firstInstancePort"`
	LastInstancePort  int `json:"lastInstancePort"`
	InstanceUID       int `json:"instanceUID"`
}

// Network is one machine's record of the network. It has no secret.
type Network struct {
	// Address is this machine's among Machines.
	Address  netip.Addr `json:"address"`
	Machines []Machine  `json:"machines"`

	// Subnet and WireGuardPort are zero in a network without WireGuard.
	Subnet        netip.Prefix `json:"subnet,omitzero"`
	WireGuardPort int          `json:"wireGuardPort,omitempty"`
	// IsReady is true once the node may use its private address, because all keys were known. It stays true while
	// another machine is being added.
	IsReady bool `json:"ready"`

	Node NodeSettings `json:"node"`
	// OpenPorts are those of --open, and SSHPorts those on which an SSH server was found.
	OpenPorts []int `json:"openPorts,omitempty"`
	SSHPorts  []int `json:"sshPorts,omitempty"`
}

// HasWireGuard reports whether the network is a tunnel between public addresses.
func (n *Network) HasWireGuard() bool { return n.Subnet.IsValid() }

// PrivateAddress returns this machine's address in the network. It is zero if the machine has no key yet.
func (n *Network) PrivateAddress() netip.Addr {
	if !n.HasWireGuard() {
		return n.Address
	}
	return n.tunnelAddress(n.own())
}

// own returns this machine's entry.
func (n *Network) own() Machine {
	own := Machine{Range: netip.PrefixFrom(n.Address, n.Address.BitLen())}
	if k := n.indexOf(own); k >= 0 {
		return n.Machines[k]
	}
	return own // only a range has it
}

func (n *Network) indexOf(m Machine) int {
	return slices.IndexFunc(n.Machines, func(other Machine) bool { return other.Range == m.Range })
}

// tunnelAddress derives a machine's address in the subnet from its key, so that all machines agree on it without
// allocating anything. It is zero for a machine without a key.
func (n *Network) tunnelAddress(m Machine) netip.Addr {
	if m.PublicKey == "" {
		return netip.Addr{}
	}

	hash := sha256.Sum256(decodeKey(m.PublicKey))
	hosts := uint32(1)<<(32-n.Subnet.Bits()) - 2 // without the first and the last address
	host := 1 + binary.BigEndian.Uint32(hash[:])%hosts

	address := n.Subnet.Addr().As4()
	binary.BigEndian.PutUint32(address[:], binary.BigEndian.Uint32(address[:])+host)
	return netip.AddrFrom4(address)
}

// add adds a machine, or the key of a known one.
func (n *Network) add(m Machine) error {
	k := n.indexOf(m)
	switch {
	case k < 0:
		n.Machines = append(n.Machines, m)
		slices.SortFunc(n.Machines, func(a, b Machine) int { return a.Range.Compare(b.Range) })
	case m.PublicKey == "" || m.PublicKey == n.Machines[k].PublicKey:
	case n.Machines[k].PublicKey == "":
		n.Machines[k] = m
	case m.Range.Addr() == n.Address:
		return failure(fsm.Conflict, "this machine, %s, has another key", m.address()).
			WithHint("omit its key; if other machines have the old one, run there first: sudo paceline network remove %s", m.address())
	default:
		return failure(fsm.Conflict, "%s already has another key", m.address()).
			WithHint("if that machine was set up again, first run: sudo paceline network remove %s", m.address())
	}
	return nil
}

// remove removes a machine.
func (n *Network) remove(m Machine) error {
	k := n.indexOf(m)
	if k < 0 {
		return failure(fsm.NotFound, "%s is not in the network", m.address()).WithHint("list the machines with: sudo paceline network setup")
	}

	n.Machines = slices.Delete(n.Machines, k, k+1)
	if !n.lists(n.Address) {
		return failure(fsm.Invalid, "%s is this machine", m.address()).WithHint("run this command on the other machines, and here: sudo paceline network undo")
	}
	return nil
}

// lists reports whether an address is that of a machine.
func (n *Network) lists(ip netip.Addr) bool {
	return slices.ContainsFunc(n.Machines, func(m Machine) bool { return m.Range.Contains(ip) })
}

// missingKeys returns the addresses of the machines that are no WireGuard peers yet.
func (n *Network) missingKeys() []string {
	missing := []string{}
	for _, m := range n.Machines {
		if n.HasWireGuard() && m.PublicKey == "" {
			missing = append(missing, m.address())
		}
	}
	return missing
}

// check refuses machines that do not fit the kind of network, or each other.
func (n *Network) check() error {
	byAddress := map[netip.Addr]Machine{}
	for _, m := range n.Machines {
		switch {
		case !n.HasWireGuard() && needsWireGuard(m):
			return failure(fsm.Conflict, "this network has no WireGuard, which %s needs", m.address()).
				WithHint("use the machine's private address; or run paceline network undo on all machines, and set them up again")
		case !n.HasWireGuard():
			continue
		case !m.Range.IsSingleIP():
			return failure(fsm.Invalid, "%s is a range, but WireGuard needs each machine's address", m.address()).WithHint("list the machines one by one")
		case n.Subnet.Overlaps(m.Range):
			return n.overlapError("the address " + m.address())
		case m.PublicKey == "":
			continue
		}

		address := n.tunnelAddress(m)
		other, isTaken := byAddress[address]
		if isTaken {
			return failure(fsm.Conflict, "the keys of %s and %s give the same private address", other.address(), m.address()).
				WithHint("give the newer machine another key: run paceline network undo there, and set it up again")
		}
		byAddress[address] = m
	}
	return nil
}

func needsWireGuard(m Machine) bool { return m.PublicKey != "" || !nodeaddr.IsPrivateRange(m.Range) }

func (n *Network) overlapError(what string) error {
	return failure(fsm.Conflict, "the subnet %s overlaps %s", n.Subnet, what).
		WithHint("pass another --subnet on all machines; those that are set up need paceline network undo first")
}

// isValidSubnet reports whether a range can hold the addresses of a tunnel.
func isValidSubnet(p netip.Prefix) bool {
	return p.Addr().Is4() && p == p.Masked() && p.Bits() <= 24 && nodeaddr.IsPrivateRange(p)
}

// openPorts returns the ports that the firewall leaves open, whoever listens on them.
func (n *Network) openPorts() []int {
	ports := slices.Concat(n.Node.PublicPorts, n.OpenPorts, n.SSHPorts)
	if n.HasWireGuard() {
		ports = append(ports, n.WireGuardPort)
	}
	return sortedSet(ports)
}

// Closes reports whether the firewall keeps outsiders from a TCP port on which a user listens at all addresses.
func (n *Network) Closes(port, uid int) bool {
	if slices.Contains(n.openPorts(), port) {
		return false
	}

	isInstancePort := port >= n.Node.FirstInstancePort && port <= n.Node.LastInstancePort
	return uid == n.Node.InstanceUID || slices.Contains(n.Node.NodePorts, port) || (isInstancePort && !n.HasWireGuard())
}

func sortedSet(ports []int) []int { return slices.Compact(slices.Sorted(slices.Values(ports))) }

func join[T any](values []T, separator string) string {
	texts := make([]string, len(values))
	for k, v := range values {
		texts[k] = fmt.Sprint(v)
	}
	return strings.Join(texts, separator)
}

func failure(kind fsm.Kind, format string, args ...any) *fsm.Error {
	return fsm.Errorf(kind, "", "", format, args...)
}

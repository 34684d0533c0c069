package privatenet

import (
	_ "embed" // for the table
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

// The names of the WireGuard interface and of the units.
const (
	device       = "paceline0"
	tunnelUnit   = "wg-quick@" + device + ".service"
	firewallUnit = "paceline-firewall.service"
)

const header = "# Written by \"paceline network setup\", which replaces this file.\n"

// table has all rules. They are the same on every machine; only the elements of its sets differ.
//
//go:embed firewall.nft
var table string

// renderFirewall returns the file that replaces the table in one transaction.
func (n *Network) renderFirewall(otherBridges []string) string {
	var b strings.Builder
	b.WriteString(table)
	add := func(set, elements string) {
		if elements != "" {
			fmt.Fprintf(&b, "add element inet paceline %s { %s }\n", set, elements)
		}
	}

	nodes := map[string][]string{}
	for _, m := range n.Machines {
		family := familyOf(m.Range.Addr())
		nodes[family] = append(nodes[family], m.address())
	}
	add("nodes4", join(nodes["4"], ", "))
	add("nodes6", join(nodes["6"], ", "))
	if n.HasWireGuard() {
		add("subnet", n.Subnet.String())
	}

	own := n.PrivateAddress()
	add("instances"+familyOf(own), own.String())
	add("instance_ports", join(sortedSet([]int{n.Node.FirstInstancePort, n.Node.LastInstancePort}), "-"))
	add("instance_user", strconv.Itoa(n.Node.InstanceUID))
	add("node_ports", join(n.Node.NodePorts, ", "))
	add("open_ports", join(n.openPorts(), ", "))
	for _, name := range otherBridges {
		add("other_bridges", strconv.Quote(name))
	}
	return b.String()
}

func familyOf(ip netip.Addr) string {
	if ip.Is4() {
		return "4"
	}
	return "6"
}

// renderTunnel returns the file for wg-quick. The interface has the whole subnet, so a new peer needs no new route.
func (n *Network) renderTunnel(privateKey string) string {
	var b strings.Builder
	address := netip.PrefixFrom(n.PrivateAddress(), n.Subnet.Bits())
	fmt.Fprintf(&b, "%s[Interface]\nAddress = %s\nListenPort = %d\nPrivateKey = %s\n", header, address, n.WireGuardPort, privateKey)

	for _, m := range n.Machines {
		if m.PublicKey == "" || m.Range.Addr() == n.Address {
			continue
		}

		endpoint := netip.AddrPortFrom(m.Range.Addr(), uint16(n.WireGuardPort))
		fmt.Fprintf(&b, "\n[Peer]\nPublicKey = %s\nEndpoint = %s\nAllowedIPs = %s/32\nPersistentKeepalive = 25\n", m.PublicKey, endpoint, n.tunnelAddress(m))
	}
	return b.String()
}

// firewallUnitText loads the table before any interface is up. It has no ExecStop, because instances outlive the node.
const firewallUnitText = header + `[Unit]
Description=Firewall of Paceline's instances
DefaultDependencies=no
After=local-fs.target nftables.service
Wants=network-pre.target
Before=network-pre.target

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=%s

[Install]
WantedBy=sysinit.target
`

// nftablesDropInText loads the table again after that unit has flushed the ruleset. With "-", it never fails that unit.
const nftablesDropInText = header + `[Service]
ExecStartPost=-%[1]s
ExecReload=-%[1]s
ExecStopPost=-%[1]s
`

// renderUnits returns the files for systemd, given the path of nft. None runs paceline, so they work with any release.
func (n *Network) renderUnits(nft string) []file {
	load := nft + " -f " + firewallFile
	node := header + "[Unit]\nRequires=" + firewallUnit + "\nAfter=" + firewallUnit + "\n"
	if n.HasWireGuard() {
		node += "Wants=" + tunnelUnit + "\nAfter=" + tunnelUnit + "\n"
	}

	return []file{
		{firewallUnitFile, fmt.Sprintf(firewallUnitText, load), publicMode},
		{nftablesDropIn, fmt.Sprintf(nftablesDropInText, load), publicMode},
		{nodeDropIn, node, publicMode},
	}
}

package privatenet

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// survey is what a machine's network looks like now. Its checks keep setup from cutting off what works.
type survey struct {
	links   []link
	routes  []route
	sockets []socket
}

// link and route are printed by ip -json.
type (
	link struct {
		Name      string `json:"ifname"`
		Addresses []struct {
			Local netip.Addr `json:"local"`
		} `json:"addr_info"`
	}
	route struct {
		Destination string `json:"dst"`
		Device      string `json:"dev"`
	}
)

// socket is a line of ss.
type socket struct {
	protocol, state string
	// A wildcard address is unspecified, and a peer that is missing is zero.
	local, peer netip.AddrPort
	program     string
	uid         int
}

var (
	programPattern = regexp.MustCompile(`users:\(\("([^"]*)"`)
	uidPattern     = regexp.MustCompile(` uid:(\d+)`)
	dockerBridge   = regexp.MustCompile(`^br-[0-9a-f]{12}$`)
)

// sshPrograms may hold the socket of an SSH server. systemd does for ssh.socket, and never for an instance.
var sshPrograms = []string{"sshd", "dropbear", "systemd"}

func (s *System) survey(ctx context.Context) (*survey, error) {
	var v survey
	if err := s.decode(ctx, "ip -json address", &v.links); err != nil {
		return nil, err
	}
	if err := s.decode(ctx, "ip -json -4 route show table all", &v.routes); err != nil {
		return nil, err
	}

	text, err := s.output(ctx, "ss -Htuanpe")
	if err != nil {
		return nil, err
	}
	v.sockets = parseSockets(text)
	return &v, nil
}

func (s *System) decode(ctx context.Context, command string, into any) error {
	text, err := s.output(ctx, command)
	if err != nil {
		return err
	}
	if err := json.Unmarshal([]byte(text), into); err != nil {
		return fmt.Errorf("cannot read the output of %s: %w", command, err)
	}
	return nil
}

func parseSockets(text string) (sockets []socket) {
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) < 6 {
			continue
		}

		s := socket{protocol: fields[0], state: fields[1], local: parseEndpoint(fields[4]), peer: parseEndpoint(fields[5])}
		if match := programPattern.FindStringSubmatch(line); match != nil {
			s.program = match[1]
		}
		if match := uidPattern.FindStringSubmatch(line); match != nil { // root has none
			s.uid, _ = strconv.Atoi(match[1])
		}
		sockets = append(sockets, s)
	}
	return sockets
}

// parseEndpoint reads forms such as *:22, [::ffff:10.0.0.1]:22 and [fe80::1]%eth0:546. It returns zero without a port.
func parseEndpoint(text string) netip.AddrPort {
	colon := strings.LastIndexByte(text, ':')
	port, err := strconv.ParseUint(text[colon+1:], 10, 16)
	if colon < 0 || err != nil {
		return netip.AddrPort{}
	}

	host, _, _ := strings.Cut(text[:colon], "%")
	ip, err := netip.ParseAddr(strings.Trim(host, "[]"))
	if err != nil {
		ip = netip.IPv6Unspecified()
	}
	return netip.AddrPortFrom(ip.Unmap(), uint16(port))
}

func (s socket) port() int         { return int(s.local.Port()) }
func (s socket) isListener() bool  { return s.state == "LISTEN" }
func (s socket) isConnected() bool { return s.protocol == "tcp" && s.state == "ESTAB" }

// addresses returns those of all interfaces.
func (v *survey) addresses() (all []netip.Addr) {
	for _, l := range v.links {
		for _, a := range l.Addresses {
			all = append(all, a.Local)
		}
	}
	return all
}

// otherBridges returns the interfaces that the table would take for Docker's bridges, such as an uplink named br-ex.
func (v *survey) otherBridges() (names []string) {
	for _, l := range v.links {
		if strings.HasPrefix(l.Name, "br-") && !dockerBridge.MatchString(l.Name) {
			names = append(names, l.Name)
		}
	}
	return names
}

// isInside reports whether an address is one of this machine or of its containers.
func (v *survey) isInside(ip netip.Addr) bool {
	isOnBridge := func(r route) bool {
		prefix, isRange := r.prefix()
		return isRange && prefix.Contains(ip) && (r.Device == "docker0" || dockerBridge.MatchString(r.Device))
	}
	return ip.IsLoopback() || slices.Contains(v.addresses(), ip) || slices.ContainsFunc(v.routes, isOnBridge)
}

// prefix returns the route's destination. It reports false for a default route, also for one that a VPN has split.
func (r route) prefix() (netip.Prefix, bool) {
	if ip, err := netip.ParseAddr(r.Destination); err == nil {
		return netip.PrefixFrom(ip, ip.BitLen()), true
	}
	prefix, err := netip.ParsePrefix(r.Destination)
	return prefix, err == nil && prefix.Bits() >= 8
}

func (v *survey) sshPorts() (ports []int) {
	for _, s := range v.sockets {
		if s.isListener() && !s.local.Addr().IsLoopback() && slices.Contains(sshPrograms, s.program) {
			ports = append(ports, s.port())
		}
	}
	return ports
}

// checkTunnel refuses a subnet or a port that the machine already uses. The tunnel would take the subnet's packets,
// also those of an SSH session that comes from there through a gateway.
func (v *survey) checkTunnel(n *Network) error {
	for _, r := range v.routes {
		if prefix, isRange := r.prefix(); isRange && prefix.Overlaps(n.Subnet) {
			return n.overlapError(fmt.Sprintf("the route to %s on %.20q", prefix, r.Device))
		}
	}

	for _, s := range v.sockets {
		if n.Subnet.Contains(s.peer.Addr()) {
			return n.overlapError(s.peer.Addr().String() + ", which is connected to this machine")
		}
		if s.protocol == "udp" && s.port() == n.WireGuardPort {
			return failure(fsm.Conflict, "UDP port %d is in use", n.WireGuardPort).WithHint("pass another --wireguard-port on all machines")
		}
	}
	return nil
}

// checkClients refuses to cut a running node off from a machine that is not listed: another node, or a Redis client.
func (v *survey) checkClients(n *Network) error {
	for _, s := range v.sockets {
		peer := s.peer.Addr()
		isClosed := slices.Contains(n.Node.NodePorts, s.port()) && !slices.Contains(n.openPorts(), s.port())
		if s.isConnected() && isClosed && !n.lists(peer) && !v.isInside(peer) {
			return failure(fsm.Conflict, "%s is connected to port %d, and the firewall would cut it off", peer, s.port()).
				WithHint("list that address if it is a node; for a client, pass --open %d; to cut it off, pass --force", s.port())
		}
	}
	return nil
}

// checkListeners refuses to close a port of a program that is no instance: one of the user's, or the node's proxy.
func (v *survey) checkListeners(n *Network) error {
	var closed []string
	var ports []int
	for _, s := range v.sockets {
		if s.isListener() && n.wouldCut(s) && !slices.Contains(ports, s.port()) {
			closed = append(closed, fmt.Sprintf("%.20q on %s", s.program, s.local))
			ports = append(ports, s.port())
		}
	}

	if len(ports) == 0 {
		return nil
	}
	return failure(fsm.Conflict, "the firewall would close ports that other machines may use: %s", join(closed, ", ")).
		WithHint("to keep them open, pass --open %s; to close them, pass --force", join(ports, ","))
}

// wouldCut reports whether the firewall closes a listener that does not belong to an instance.
func (n *Network) wouldCut(s socket) bool {
	ip, port := s.local.Addr(), s.port()
	isInstancePort := port >= n.Node.FirstInstancePort && port <= n.Node.LastInstancePort
	switch {
	case ip.IsLoopback() || slices.Contains(n.openPorts(), port):
		return false
	case s.program == "paceline": // the node; or the sample application, as an instance
		isProxy := ip.IsUnspecified() || (ip == n.Address && !isInstancePort)
		return isProxy && n.Closes(port, s.uid) && !slices.Contains(n.Node.NodePorts, port)
	case s.program == "docker-proxy": // the node publishes its containers on a single address
		return ip.IsUnspecified() && (isInstancePort || !n.HasWireGuard())
	case s.uid == n.Node.InstanceUID:
		return false
	}
	return (ip.IsUnspecified() || ip == n.Address) && n.Closes(port, s.uid)
}

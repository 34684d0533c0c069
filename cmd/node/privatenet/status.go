package privatenet

import (
	"context"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// Status is the network as one machine has it.
type Status struct {
	Address        netip.Addr `json:"address"`
	PrivateAddress netip.Addr `json:"privateAddress,omitzero"`
	// Entry is this machine as an argument of setup on another one.
	Entry    string          `json:"entry"`
	Machines []MachineStatus `json:"machines"`
	// MissingKeys are the addresses of the machines whose keys this one lacks.
	MissingKeys []string `json:"missingKeys"`
	OpenPorts   []int    `json:"openPorts"`

	// Command sets up another machine with all that this one knows.
	Command string `json:"command"`
	// Inactive names the table or the interface, if it is missing.
	Inactive []string `json:"inactive,omitempty"`
	// FirewallRules are commands for the machine's own firewall, which could otherwise drop the network's packets.
	FirewallRules []string `json:"firewallRules,omitempty"`
}

// MachineStatus is one of the network's machines, or a range of them.
type MachineStatus struct {
	Address        string     `json:"address"`
	PublicKey      string     `json:"publicKey,omitempty"`
	PrivateAddress netip.Addr `json:"privateAddress,omitzero"`
	LastHandshake  time.Time  `json:"lastHandshake,omitzero"`
}

// Show returns the status of the stored network.
func (s *System) Show(ctx context.Context) (*Status, error) {
	n, err := Load(s.Root)
	if err != nil {
		return nil, err
	}
	if n == nil {
		return nil, errNoNetwork
	}
	return s.status(ctx, n), nil
}

func (s *System) status(ctx context.Context, n *Network) *Status {
	status := &Status{
		Address: n.Address, PrivateAddress: n.PrivateAddress(), Entry: n.own().String(),
		MissingKeys: n.missingKeys(), OpenPorts: n.openPorts(), Command: n.command(), FirewallRules: s.firewallRules(ctx, n),
	}

	handshakes := s.handshakes(ctx)
	for _, m := range n.Machines {
		status.Machines = append(status.Machines, MachineStatus{m.address(), m.PublicKey, n.tunnelAddress(m), handshakes[m.PublicKey]})
	}

	if !s.hasTable(ctx) {
		status.Inactive = append(status.Inactive, "the firewall table")
	}
	if n.HasWireGuard() && !s.hasDevice(ctx) {
		status.Inactive = append(status.Inactive, "the interface "+device)
	}
	return status
}

// command returns the command for the other machines. It has only the flags that must be the same on all.
func (n *Network) command() string {
	command := "sudo paceline network setup " + join(n.Machines, " ")
	if n.HasWireGuard() && n.Subnet.String() != DefaultSubnet {
		command += " --subnet " + n.Subnet.String()
	}
	if n.HasWireGuard() && n.WireGuardPort != DefaultWireGuardPort {
		command += " --wireguard-port " + strconv.Itoa(n.WireGuardPort)
	}
	return command
}

// handshakes returns the time of the latest handshake with each peer that has had one, by key.
func (s *System) handshakes(ctx context.Context) map[string]time.Time {
	text, _ := s.output(ctx, "wg show "+device+" latest-handshakes") // none without the interface

	times := map[string]time.Time{}
	for line := range strings.Lines(text) {
		key, field, _ := strings.Cut(strings.TrimSpace(line), "\t")
		if seconds, err := strconv.ParseInt(field, 10, 64); err == nil && seconds > 0 {
			times[key] = time.Unix(seconds, 0).UTC()
		}
	}
	return times
}

// firewallRules returns what an active ufw or firewalld needs for the tunnel. Our table cannot override their drop.
func (s *System) firewallRules(ctx context.Context, n *Network) []string {
	if !n.HasWireGuard() {
		return nil
	}

	if text, _ := s.output(ctx, "ufw status"); strings.Contains(text, "Status: active") { // it may not be installed
		return []string{fmt.Sprintf("sudo ufw allow %d/udp", n.WireGuardPort), "sudo ufw allow in on " + device}
	}
	if s.runAll(ctx, "firewall-cmd --state") == nil {
		return []string{
			fmt.Sprintf("sudo firewall-cmd --permanent --add-port %d/udp", n.WireGuardPort),
			"sudo firewall-cmd --permanent --zone trusted --add-interface " + device,
			"sudo firewall-cmd --reload",
		}
	}
	return nil
}

package privatenet

import (
	"net/netip"
	"strconv"
)

// Status is the network as one machine has it.
type Status struct {
	PrivateAddress netip.Addr `json:"privateAddress"`
	// Peers has the private address of each machine whose key is known, by its public one. It is empty without WireGuard.
	Peers map[string]netip.Addr `json:"peers"`
	// MissingKeys are the addresses of the machines whose keys this one lacks.
	MissingKeys []string `json:"missingKeys"`
	OpenPorts   []int    `json:"openPorts"`
	// Command sets up another machine with all that this one knows.
	Command string `json:"command"`
}

func (n *Network) status() *Status {
	peers := map[string]netip.Addr{}
	for _, m := range n.Machines {
		if m.PublicKey != "" {
			peers[m.address()] = n.tunnelAddress(m)
		}
	}
	return &Status{PrivateAddress: n.PrivateAddress(), Peers: peers, MissingKeys: n.missingKeys(), OpenPorts: n.openPorts(), Command: n.command()}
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

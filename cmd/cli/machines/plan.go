package machines

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cmd/cli/logins"
	"github.com/pacelinehq/paceline/cmd/cli/ssh"
	"github.com/pacelinehq/paceline/cmd/node/privatenet"
	"github.com/pacelinehq/paceline/fsm"
)

// Request names the machines for `create` or `add`.
type Request struct {
	Targets  []ssh.Target
	Settings []Setting
	// Addresses are those of --address.
	Addresses map[ssh.Target]netip.Addr
}

// plan is a `create` or an `add`: what was found, and what follows from it.
type plan struct {
	Request
	name     string
	isCreate bool
	// login is nil until this computer has one for the cluster.
	login *logins.Login
	// named are the machines of Targets. all adds the login's other ones, except for the absent.
	named, all []*machine
	absent     []absentee
	// status is nil unless the checks have needed the cluster's API.
	status *client.ClusterStatus

	// clusterID is empty until the cluster is founded.
	clusterID string
	founders  []netip.Addr
	settings  settings
	// subnet is zero without a tunnel.
	subnet        netip.Prefix
	wireGuardPort int
}

// decide completes a plan, and gives the machines their names and addresses. It returns the first reason not to change anything.
func (p *plan) decide() (err error) {
	if p.login != nil {
		p.clusterID = p.login.Cluster
	}

	var member settings
	var network *privatenet.Network
	for _, m := range p.all {
		p.clusterID = cmp.Or(p.clusterID, m.clusterID())
		if err := m.checkOwner(p.name, p.clusterID, p.login); err != nil {
			return err
		}
		if m.isMember() && member == nil {
			member = m.settings
		}
		if m.network != nil && (network == nil || m.isMember()) {
			network = m.network
		}
	}
	p.settings = newSettings(member, p.Settings)

	if err := chooseAddresses(p.all, p.Addresses, network); err != nil {
		return err
	}
	chooseNames(p.all, p.takenNames())
	if p.isCreate {
		if p.founders, err = chooseFounders(p.name, p.named, p.all, p.login != nil); err != nil {
			return err
		}
	}

	if p.subnet, err = chooseSubnet(p.all, network); err != nil {
		return err
	}
	p.wireGuardPort = privatenet.DefaultWireGuardPort
	if network != nil {
		p.wireGuardPort = network.WireGuardPort
	}
	return p.checkMachines()
}

func (p *plan) checkMachines() error {
	known := addressesOf(p.all)
	for _, a := range p.absent {
		known = append(known, a.Address)
	}

	for _, m := range p.all {
		if err := cmp.Or(p.checkReplaced(m), m.checkNetwork(known)); err != nil {
			return err
		}
	}
	for _, m := range filter(p.all, isNew) {
		if err := m.checkFit(p.settings, p.subnet.IsValid()); err != nil {
			return err
		}
	}

	if !p.isCreate && !slices.ContainsFunc(p.all, (*machine).isMember) {
		return failure(fsm.Unavailable, "no machine of cluster %s was found", p.name)
	}
	return checkClocks(p.all)
}

// checkReplaced refuses a machine that would take the place of a node whose data it lacks, or has only a copy of.
func (p *plan) checkReplaced(m *machine) error {
	var listed []logins.Machine
	if p.login != nil {
		listed = p.login.Machines
	}
	hasTarget := slices.ContainsFunc(listed, func(old logins.Machine) bool { return old.SSH == m.target })
	hasAddress := slices.ContainsFunc(listed, func(old logins.Machine) bool { return old.Address == m.address })
	isInTunnel := m.network == nil && slices.ContainsFunc(p.all, func(other *machine) bool { return other.keyOf(m.address) != "" })
	hasJoined := m.settings.get("join") != "" && !peer.IsInvitation(m.settings.get("join"))

	removal := fmt.Sprintf("first remove its former node: paceline cluster remove %s --cluster %s", m.target, p.name)
	switch {
	case m.claim == nil && (hasTarget || hasAddress || isInTunnel):
		return failure(fsm.Conflict, "%s is empty, but cluster %s already has a machine at %s", m.target, p.name, m.address).
			WithHint("if the machine was reinstalled, %s", removal)
	case isNew(m) && hasJoined:
		return failure(fsm.Conflict, "%s has been node %s, but lacks its data", m.target, m.node).
			WithHint("check that /var/lib/paceline is mounted; if the data is lost, %s", removal)
	case hasAddress && !hasTarget:
		return failure(fsm.Conflict, "%s has node %s, which the login %s knows on another machine", m.target, m.node, p.name).
			WithHint("if it is a copy of that machine, turn it off; if only its target has changed, log out, and run paceline cluster create with all machines")
	}
	return nil
}

// takenNames returns the names of the cluster's nodes, including those that are down.
func (p *plan) takenNames() (names []string) {
	for _, a := range p.absent {
		names = append(names, a.Node)
	}
	if p.status == nil {
		return names
	}

	for _, m := range p.status.Members {
		names = append(names, m.Name)
	}
	return append(names, p.status.Away...)
}

// checkVersion refuses to give new machines another version than the cluster's.
func (p *plan) checkVersion(version string) error {
	members := filter(p.all, (*machine).isMember)
	if len(members) == 0 || slices.ContainsFunc(members, func(m *machine) bool { return m.version == version }) {
		return nil
	}
	return failure(fsm.Conflict, "cluster %s runs version %.64s, but the new machines would get %.64s", p.name, members[0].version, version).
		WithHint("pass that version with --binary, or first run: paceline cluster upgrade --cluster %s", p.name)
}

// loginMachines returns the machines that the login has once the plan is carried out. Members come first, because they serve the API.
func (p *plan) loginMachines() (list []logins.Machine) {
	for _, m := range slices.Concat(filter(p.all, (*machine).isMember), filter(p.all, isNew)) {
		list = append(list, logins.Machine{SSH: m.target, Node: m.node, Address: m.address})
	}
	for _, a := range p.absent {
		list = append(list, a.Machine)
	}
	return list
}

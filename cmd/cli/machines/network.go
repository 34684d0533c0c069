package machines

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/cmd/cli/machines/probe"
	"github.com/pacelinehq/paceline/cmd/node/privatenet"
	"github.com/pacelinehq/paceline/fsm"
)

// clusterPorts are those between nodes. One of the instances' ports stands for all.
var clusterPorts = []probe.Port{{Protocol: "tcp", Number: peerPort}, {Protocol: "tcp", Number: gossipPort}, {Protocol: "udp", Number: gossipPort}, {Protocol: "tcp", Number: firstInstancePort}}

// probeAddresses checks that all machines reach the new ones, before anything is installed. It leaves those to [Operator.connectMachines]
// that already have a private network, or whose ufw needs rules first.
func (o *Operator) probeAddresses(ctx context.Context, p *plan) error {
	listeners := filter(p.all, func(m *machine) bool { return !m.hasData && m.network == nil && !m.has("active-ufw") })
	if len(p.all) == 1 || len(listeners) == 0 {
		return nil
	}

	ports := clusterPorts
	hint := "allow TCP ports 7701, 7702 and 20000 to 29999, and UDP port 7702, between the machines"
	if p.subnet.IsValid() {
		ports = []probe.Port{{Protocol: "udp", Number: p.wireGuardPort}}
		hint = fmt.Sprintf("allow UDP port %d between the machines", p.wireGuardPort)
	}

	o.notef("checking that the machines reach each other")
	hint += ", also in your provider's firewall; to use another address, pass --address TARGET=IP"
	return runProbes(ctx, p.all, listeners, ports, func(m *machine) netip.Addr { return m.address }, hint)
}

// connectMachines sets up the private network on all machines, and checks it.
func (o *Operator) connectMachines(ctx context.Context, p *plan) error {
	o.notef("setting up the private network")
	err := onEach(filter(p.all, func(m *machine) bool { return m.has("active-ufw") }), func(m *machine) error {
		o.notef("%s: allowing the cluster's traffic in ufw", m.target)
		return m.run(ctx, "ufw", p.ufwRules(m)...)
	})
	if err != nil {
		return err
	}

	// In the first round, the new machines make their keys. In the second, all machines learn them.
	for _, round := range [][]*machine{filter(p.all, func(m *machine) bool { return m.network == nil }), p.all} {
		args := p.setupArgs()
		err := onEach(round, func(m *machine) error {
			return m.changeNetwork(ctx, slices.Concat(args, []string{"--address", m.address.String()})...)
		})
		if err != nil {
			return err
		}
	}
	for _, a := range p.absent {
		o.notef("warning: %s is down, and does not learn of new machines; if it returns, run this command again", a.SSH)
	}

	listeners := filter(p.all, func(m *machine) bool { return !m.hasData })
	if len(p.all) == 1 || len(listeners) == 0 {
		return nil
	}

	o.notef("checking the private network")
	hint := "allow all traffic between the machines' private addresses"
	if p.subnet.IsValid() {
		hint = fmt.Sprintf("allow UDP port %d between the machines, and all traffic on their interface paceline0", p.wireGuardPort)
	}
	return runProbes(ctx, p.all, listeners, clusterPorts, func(m *machine) netip.Addr { return m.network.PrivateAddress() }, hint)
}

// setupArgs returns the arguments of `paceline network` for all machines, with the keys that are known.
func (p *plan) setupArgs() []string {
	args := []string{"setup"}
	for _, m := range p.all {
		args = append(args, privatenet.Machine{Range: netip.PrefixFrom(m.address, m.address.BitLen()), PublicKey: m.keyOf(m.address)}.String())
	}

	// An absent machine stays in the network as a member has it.
	for _, a := range p.absent {
		for _, m := range p.all {
			if entry, isListed := m.entryOf(a.Address); isListed && (entry.PublicKey != "" || !p.subnet.IsValid()) {
				args = append(args, entry.String())
				break
			}
		}
	}

	if p.subnet.IsValid() {
		args = append(args, "--subnet", p.subnet.String(), "--wireguard-port", strconv.Itoa(p.wireGuardPort))
	}
	return args
}

// ufwRules returns the rules that a machine's ufw needs. Only a new machine gets the public ports.
func (p *plan) ufwRules(m *machine) (rules []string) {
	for _, other := range p.all {
		if other != m {
			rules = append(rules, ufwPeerRule(other.address, p.subnet.IsValid(), p.wireGuardPort))
		}
	}
	if m.isMember() {
		return rules
	}

	if p.subnet.IsValid() {
		rules = append(rules, "allow in on paceline0")
	}
	if isTrue(p.settings.get("docker")) {
		rules = append(rules, "allow in on docker0")
	}
	for _, flag := range []string{"http-addr", "https-addr"} {
		if port := p.settings.port(flag); port != 0 {
			rules = append(rules, fmt.Sprintf("allow %d/tcp", port))
		}
	}
	return rules
}

func ufwPeerRule(peer netip.Addr, hasTunnel bool, wireGuardPort int) string {
	if hasTunnel {
		return fmt.Sprintf("allow from %s to any port %d proto udp", peer, wireGuardPort)
	}
	return "allow from " + peer.String()
}

// changeNetwork runs `paceline network`, and keeps the result in the machine's facts.
func (m *machine) changeNetwork(ctx context.Context, args ...string) error {
	output, err := m.shell.Run(ctx, nil, "network", args...)
	if err != nil {
		return err
	}

	m.network = &privatenet.Network{}
	if err := json.Unmarshal([]byte(output), m.network); err != nil {
		return failure(fsm.Internal, "the private network of %s is damaged: %v", m.target, err)
	}
	return nil
}

// entryOf returns what a machine's private network has for an address.
func (f *facts) entryOf(address netip.Addr) (privatenet.Machine, bool) {
	if f.network != nil {
		for _, entry := range f.network.Machines {
			if entry.Range.IsSingleIP() && entry.Range.Addr() == address {
				return entry, true
			}
		}
	}
	return privatenet.Machine{}, false
}

// keyOf returns the WireGuard key that a machine's private network has for an address, or "".
func (f *facts) keyOf(address netip.Addr) string {
	entry, _ := f.entryOf(address)
	return entry.PublicKey
}

// joinList returns the value of --join that names all machines of a machine's private network, or "" if it has none.
func (f *facts) joinList() string {
	if f.network == nil {
		return ""
	}

	var list []string
	for _, entry := range f.network.Machines {
		theirs := *f.network
		theirs.Address = entry.Range.Addr()
		if private := theirs.PrivateAddress(); private.IsValid() && entry.Range.IsSingleIP() {
			list = append(list, netip.AddrPortFrom(private, peerPort).String())
		}
	}
	return strings.Join(list, ",")
}

// runProbes has all machines connect to some ports of the listeners, at the same time.
func runProbes(ctx context.Context, all, listeners []*machine, ports []probe.Port, addressOf func(*machine) netip.Addr, hint string) error {
	session := rand.Text()
	ask := func(m *machine) (failed []probe.Endpoint, err error) {
		request := probe.Request{Session: session, Address: addressOf(m), Callers: len(all) - 1}
		for _, listener := range listeners {
			if listener == m {
				request.Listen = ports
				continue
			}
			for _, port := range ports {
				request.Dial = append(request.Dial, probe.Endpoint{Address: addressOf(listener), Port: port})
			}
		}

		text, err := json.Marshal(request)
		if err != nil {
			return nil, err
		}
		output, err := m.shell.Run(ctx, nil, "probe", strconv.FormatBool(m.stagedSum != ""), string(text))
		if err != nil {
			return nil, err
		}
		err = json.Unmarshal([]byte(output), &failed)
		return failed, err
	}

	// A probe that cannot run makes the others fail too, so its error comes first.
	failures := make([][]probe.Endpoint, len(all))
	err := onEach(all, func(m *machine) (err error) {
		failures[slices.Index(all, m)], err = ask(m)
		return err
	})
	if err != nil {
		return err
	}

	for k, failed := range failures {
		for _, listener := range listeners {
			if len(failed) > 0 && failed[0].Address == addressOf(listener) {
				return failure(fsm.Unavailable, "%s cannot reach %s at %s", all[k].target, listener.target, failed[0]).WithHint("%s", hint)
			}
		}
	}
	return nil
}

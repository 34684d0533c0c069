package command

import (
	"context"
	"net/netip"
	"time"

	"github.com/pacelinehq/paceline/cmd/cli/logins"
)

const lookupTimeout = 5 * time.Second

// OuterMachine is a machine of the login, as visitors of its sites probably reach it.
type OuterMachine struct {
	// Node is the name of its node, if that is known.
	Node    string     `json:"node"`
	Address netip.Addr `json:"address"`
}

// OuterMachines returns the login's machines whose addresses are known. Call it once the command has connected.
func (env *Env) OuterMachines(ctx context.Context) (machines []OuterMachine) {
	login, _ := env.Cluster.Login() // the command has connected, so it can be read
	if login == nil {
		return nil
	}

	for _, m := range login.Machines {
		if address := env.outerAddress(ctx, m); address.IsValid() {
			machines = append(machines, OuterMachine{m.Node, address})
		}
	}
	return machines
}

// outerAddress returns a machine's public address, or else the one at which ssh reaches it, as behind a cloud's NAT.
func (env *Env) outerAddress(ctx context.Context, m logins.Machine) netip.Addr {
	if m.Address.IsGlobalUnicast() && !m.Address.IsPrivate() {
		return m.Address
	}
	if address, err := netip.ParseAddr(m.SSH.Host); err == nil {
		return address
	}
	if found, _ := env.LookUp(ctx, m.SSH.Host); len(found) > 0 { // an alias of ssh has none
		return found[0]
	}
	return m.Address
}

// LookUp returns the addresses of a host name.
func (env *Env) LookUp(ctx context.Context, host string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	found, err := env.Resolver.LookupNetIP(ctx, "ip", host)
	for k := range found {
		found[k] = found[k].Unmap()
	}
	return found, err
}

package machines

import (
	"context"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/logins"
	"github.com/pacelinehq/paceline/cmd/cli/ssh"
	"github.com/pacelinehq/paceline/fsm"
)

// removal is a `remove` that has passed its checks.
type removal struct {
	entry logins.Machine
	// leaving is nil unless the machine can be reached and has this cluster's claim.
	leaving *machine
	// isAlive and hasLeft describe its node. One that leaves stops its instances. The member status "left" only means a
	// graceful shutdown, after which they keep running.
	isAlive, hasLeft bool
	// rest is the login without the machine. members and absent are its machines.
	rest    *logins.Login
	members []*machine
	absent  []absentee
}

// Remove takes a machine, live or lost, out of a login's cluster. It deletes no data.
func (o *Operator) Remove(ctx context.Context, login *logins.Login, name string) (*Result, error) {
	r, err := o.checkRemoval(ctx, login, name)
	if err != nil {
		return nil, unchanged(err)
	}

	if err := o.endMembership(ctx, r); err != nil {
		return nil, unfinished(err)
	}
	if err := o.shutOut(ctx, r); err != nil {
		return nil, unfinished(err)
	}
	return &Result{Name: login.Name, Machines: r.rest.Machines}, o.Logins.Save(r.rest)
}

func (o *Operator) checkRemoval(ctx context.Context, login *logins.Login, name string) (*removal, error) {
	k, err := findMachine(login, name)
	if err != nil {
		return nil, err
	}

	r := &removal{entry: login.Machines[k], rest: new(*login)}
	r.rest.Machines = slices.Delete(slices.Clone(login.Machines), k, k+1)
	r.members, r.absent = o.inspectMembers(ctx, login, r.rest.Machines)

	var known []netip.Addr
	for _, entry := range login.Machines {
		known = append(known, entry.Address)
	}
	for _, m := range r.members {
		if err := m.checkNetwork(slices.Concat(known, addressesOf(r.members))); err != nil {
			return nil, err
		}
	}

	var whyNot error
	r.leaving, whyNot = o.inspectLeaving(ctx, login, r.entry)

	// The API is reached through the machines that stay.
	status, err := o.status(ctx, r.rest)
	if err != nil {
		return nil, err
	}
	if err := checkAbsent(r.absent, status); err != nil {
		return nil, err
	}

	r.isAlive = isAlive(status, r.entry.Node)
	r.hasLeft = r.leaving != nil && r.leaving.identity.HasLeft
	if r.isAlive && whyNot != nil {
		return nil, withAdvice(whyNot, "node %s counts as alive; if its machine has just failed, try again in a minute", r.entry.Node)
	}
	return r, ctx.Err()
}

// inspectLeaving returns the machine of a login's entry, unless it cannot be reached or is not claimed for that entry's node.
func (o *Operator) inspectLeaving(ctx context.Context, login *logins.Login, entry logins.Machine) (*machine, error) {
	m, err := o.inspect(ctx, entry.SSH)
	if err != nil {
		return nil, err
	}
	if err := m.checkOwner(login.Name, login.Cluster, login); err != nil {
		return nil, err
	}
	if m.claim == nil || m.claim.Node != entry.Node {
		return nil, failure(fsm.Conflict, "%s does not run node %s", m.target, entry.Node)
	}
	return m, nil
}

// findMachine returns the position in a login of the machine with a node's name, a target or a host.
func findMachine(login *logins.Login, name string) (int, error) {
	target, _ := ssh.ParseTarget(name)

	var found []int
	var names []string
	for k, m := range login.Machines {
		if m.Node == name || m.SSH == target || m.SSH.Host == name {
			found = append(found, k)
		}
		names = append(names, m.SSH.String()+" (node "+m.Node+")")
	}

	switch {
	case len(found) == 0:
		return 0, failure(fsm.NotFound, "the login %s has no machine %.100q", login.Name, name).WithHint("it has %s", strings.Join(names, ", "))
	case len(found) > 1:
		return 0, failure(fsm.Invalid, "%q fits several machines", name).WithHint("the login has %s", strings.Join(names, ", "))
	case len(login.Machines) == 1:
		return 0, failure(fsm.Conflict, "%s is the last machine of cluster %s", name, login.Name).
			WithHint("to give up the cluster, delete the machine and run: paceline logout --cluster %s", login.Name)
	case login.Machines[found[0]].Node == "" || !login.Machines[found[0]].Address.IsValid():
		return 0, failure(fsm.Conflict, "the login %s does not know the node of %s", login.Name, name).
			WithHint("first run: paceline cluster add %s --cluster %s", login.Machines[found[0]].SSH, login.Name)
	}
	return found[0], nil
}

// endMembership makes a live node leave, or removes one that is down, unless an earlier run has done so.
func (o *Operator) endMembership(ctx context.Context, r *removal) error {
	if r.isAlive {
		o.notef("%s: draining node %s", r.entry.SSH, r.entry.Node)
		r.hasLeft = true
		return o.api.DrainAndLeave(ctx, r.entry.Node)
	}

	o.notef("%s: removing node %s, which is down", r.entry.SSH, r.entry.Node)
	if err := o.api.RemoveNode(ctx, r.entry.Node); client.CodeOf(err) != fsm.NotFound {
		return err
	}
	return nil
}

// shutOut stops a machine whose node is no member any more, and closes the other machines' networks to it.
func (o *Operator) shutOut(ctx context.Context, r *removal) error {
	address := r.entry.Address
	if r.leaving != nil {
		o.notef("%s: stopping", r.entry.SSH)
		if err := r.leaving.run(ctx, "retire", strconv.FormatBool(r.hasLeft)); err != nil {
			return err
		}
	}
	if !r.hasLeft {
		o.notef("note: if %s still exists, turn it off, because its instances may still run", r.entry.SSH)
	}

	o.notef("updating the private network")
	for _, a := range r.absent {
		o.notef("warning: %s is down; if it returns, run there: sudo paceline network remove %s", a.SSH, address)
	}
	err := onEach(r.members, func(m *machine) error {
		if _, isListed := m.entryOf(address); !isListed {
			return nil
		}

		if m.has("active-ufw") {
			if err := m.run(ctx, "ufw", "delete "+ufwPeerRule(address, m.network.HasWireGuard(), m.network.WireGuardPort)); err != nil {
				return err
			}
		}
		return m.changeNetwork(ctx, "remove", address.String())
	})
	if err != nil {
		return err
	}
	return updateJoinLists(ctx, r.members)
}

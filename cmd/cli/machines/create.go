package machines

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/logins"
	"github.com/pacelinehq/paceline/deploy/systemd"
	"github.com/pacelinehq/paceline/fsm"
)

const invitationTime = 10 * time.Minute

// Result is a cluster after a command.
type Result struct {
	Name     string           `json:"name"`
	Machines []logins.Machine `json:"machines"`
	Version  string           `json:"version,omitempty"`
	// RecoveryKeyFile is set by `create`, unless the cluster has a key that is not on this computer.
	RecoveryKeyFile string `json:"recoveryKeyFile,omitempty"`
}

// Create sets up a cluster and saves its login, or finishes an earlier call with the same machines.
func (o *Operator) Create(ctx context.Context, name string, r Request) (*Result, error) {
	login, err := o.Logins.Get(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return o.grow(ctx, &plan{Request: r, name: name, isCreate: true, login: login})
}

// Add sets up more machines for a login's cluster. A machine that already is a member is only added to the login.
func (o *Operator) Add(ctx context.Context, login *logins.Login, r Request) (*Result, error) {
	return o.grow(ctx, &plan{Request: r, name: login.Name, login: login})
}

func (o *Operator) grow(ctx context.Context, p *plan) (*Result, error) {
	if err := o.check(ctx, p); err != nil {
		return nil, unchanged(err)
	}

	for _, step := range []func(context.Context, *plan) error{o.claim, o.install, o.connectMachines, o.found, o.logIn} {
		if err := step(ctx, p); err != nil {
			return nil, unfinished(err)
		}
	}

	result := &Result{Name: p.name, Machines: p.login.Machines}
	var err error
	if p.isCreate {
		if result.RecoveryKeyFile, err = o.saveRecoveryKey(ctx, p.login); err != nil {
			return nil, unfinished(err)
		}
	}

	for _, step := range []func(context.Context, *plan) error{o.join, o.awaitCluster} {
		if err := step(ctx, p); err != nil {
			return nil, unfinished(err)
		}
	}
	return result, nil
}

// check inspects all machines and completes the plan. Its only change is the staged binary.
func (o *Operator) check(ctx context.Context, p *plan) error {
	for _, target := range p.Targets {
		m, err := o.inspect(ctx, target)
		if err != nil {
			return err
		}
		p.named = append(p.named, m)
	}

	p.all = p.named
	if p.login != nil {
		if err := o.checkLogin(ctx, p); err != nil {
			return err
		}
	}
	if err := p.decide(); err != nil {
		return err
	}
	if err := o.checkCluster(ctx, p); err != nil {
		return err
	}

	fresh := filter(p.all, isNew)
	if len(fresh) == 0 {
		return nil
	}
	version, err := o.stage(ctx, fresh)
	if err != nil {
		return err
	}
	if err := p.checkVersion(version); err != nil {
		return err
	}
	return o.probeAddresses(ctx, p)
}

// checkLogin adds the login's other machines to the plan, and for `add` the cluster's status.
func (o *Operator) checkLogin(ctx context.Context, p *plan) (err error) {
	isNamed := func(entry logins.Machine) bool { return slices.Contains(p.Targets, entry.SSH) }
	members, absent := o.inspectMembers(ctx, p.login, slices.DeleteFunc(slices.Clone(p.login.Machines), isNamed))
	p.all, p.absent = slices.Concat(members, p.named), absent
	if !p.isCreate {
		p.status, err = o.status(ctx, p.login)
	}
	return err
}

// checkCluster refuses to go on without a machine whose node is alive.
func (o *Operator) checkCluster(ctx context.Context, p *plan) error {
	if len(p.absent) == 0 {
		return nil
	}

	status, err := o.status(ctx, p.login)
	if err != nil {
		return err
	}
	return checkAbsent(p.absent, status)
}

// claim reserves the new machines. It takes them in the order of their addresses, so that one of two concurrent commands gets all.
func (o *Operator) claim(ctx context.Context, p *plan) error {
	unclaimed := filter(p.all, func(m *machine) bool { return m.claim == nil })
	slices.SortFunc(unclaimed, func(a, b *machine) int { return a.address.Compare(b.address) })
	for _, m := range unclaimed {
		text, err := json.Marshal(claim{Cluster: p.foundingName(), Node: m.node, Address: m.address, Founders: p.founders, ClusterID: p.clusterID})
		if err != nil {
			return err
		}
		if err := m.run(ctx, "claim", string(text)+"\n"); err != nil {
			return err
		}
	}

	// With the machines in the login, `remove` finds them even if this command is never finished.
	if p.login == nil {
		return nil
	}
	p.login.Machines = p.loginMachines()
	return o.Logins.Save(p.login)
}

// install gives the new machines their packages, the user, the binary and the unit. It starts no node.
func (o *Operator) install(ctx context.Context, p *plan) error {
	var unlimited []string
	for _, m := range filter(p.all, isNew) {
		if m.systemd < systemdWithLimits {
			unlimited = append(unlimited, m.node)
		}
	}
	if len(unlimited) > 0 {
		o.notef("note: limits on the CPU and memory of processes need systemd %d or later, which these nodes lack: %s", systemdWithLimits, strings.Join(unlimited, ", "))
	}

	return onEach(filter(p.all, isNew), func(m *machine) error {
		packages := m.missingPackages(p.settings, p.subnet.IsValid())
		o.notef("%s: installing %s", m.target, strings.Join(append(packages, "paceline"), ", "))

		if len(packages) > 0 {
			if err := m.run(ctx, "packages", packages...); err != nil {
				return err
			}
		}
		if err := m.run(ctx, "install", m.stagedSum, strconv.FormatBool(isTrue(p.settings.get("docker")))); err != nil {
			return err
		}

		m.stagedSum = ""
		return m.installUnits(ctx)
	})
}

func (m *machine) installUnits(ctx context.Context) error {
	return m.run(ctx, "units", systemd.Unit, systemd.RootDropIn, systemd.Tmpfiles)
}

// found starts the first node if no machine has one, and starts the named members that are stopped.
func (o *Operator) found(ctx context.Context, p *plan) error {
	if !slices.ContainsFunc(p.all, (*machine).isMember) {
		first := p.all[slices.Index(addressesOf(p.all), p.founders[0])]
		o.notef("%s: starting node %s", first.target, first.node)
		if err := first.start(ctx, p.settings.with("name", first.node)); err != nil {
			return err
		}

		err := await(ctx, "node "+first.node+" has not founded the cluster", func() error {
			if err := first.readFacts(ctx); err != nil || first.isMember() {
				return err
			}
			return errors.New("see its log with: journalctl -u paceline")
		})
		if err != nil {
			return err
		}
		p.clusterID = first.identity.Cluster
	}

	// The founder is restarted with a join address, so that it founds no second cluster if it ever loses its data.
	members := filter(p.all, (*machine).isMember)
	for _, m := range members {
		isFounding := p.login == nil && len(members) == 1 && m.settings.get("join") == ""
		if isFounding || (!m.isRunning && slices.Contains(p.named, m)) {
			if err := m.start(ctx, m.settings.with("join", m.joinList())); err != nil {
				return err
			}
		}
	}
	return nil
}

// start writes a node's settings, and starts or restarts it.
func (m *machine) start(ctx context.Context, s settings) error {
	m.settings = s
	return m.run(ctx, "start", s.String())
}

// logIn makes sure that this computer has a login with the role admin, and that the cluster has a name.
func (o *Operator) logIn(ctx context.Context, p *plan) error {
	if !p.isCreate {
		return nil
	}

	member := filter(p.all, (*machine).isMember)[0]
	if err := member.awaitReady(ctx); err != nil {
		return err
	}

	// A login that does not work may have a revoked or a weaker token.
	if p.login != nil && o.nameCluster(ctx, p) == nil {
		return nil
	}
	o.disconnect()

	o.notef("saving the login %s", p.name)
	output, err := member.shell.Run(ctx, nil, "token", "login-"+strings.ToLower(rand.Text()[:8]))
	if err != nil {
		return err
	}
	var made client.NewToken
	if json.Unmarshal([]byte(output), &made) != nil || made.Token == "" {
		return failure(fsm.Internal, "%s has returned no token", member.target)
	}

	p.login = &logins.Login{Name: p.name, Credentials: client.Credentials{Token: made.Token, Cluster: p.clusterID}, Machines: p.loginMachines()}
	if err := o.Logins.Save(p.login); err != nil {
		return err
	}
	return o.nameCluster(ctx, p)
}

// nameCluster stores the cluster's name, which needs the role admin. A cluster that was renamed keeps its name.
func (o *Operator) nameCluster(ctx context.Context, p *plan) error {
	status, err := o.status(ctx, p.login)
	if err != nil {
		return err
	}

	_, err = o.api.NameCluster(ctx, client.ClusterName{Name: cmp.Or(status.Name, p.name)})
	return err
}

// join starts the new nodes one by one, each with its own invitation. It then gives all machines the whole join list instead.
func (o *Operator) join(ctx context.Context, p *plan) error {
	for _, m := range filter(p.all, isNew) {
		o.notef("%s: joining as node %s", m.target, m.node)
		invitation, err := o.api.CreateInvitation(ctx, client.InvitationRequest{Uses: 1, TTL: fsm.Duration(invitationTime)})
		if err != nil {
			return err
		}

		if err := m.start(ctx, p.settings.with("name", m.node).with("join", invitation.Join+","+m.joinList())); err != nil {
			return err
		}
		if err := m.awaitReady(ctx); err != nil {
			return err
		}
	}
	return updateJoinLists(ctx, p.all)
}

// updateJoinLists gives each machine the addresses of its private network. Its node reads them at its next restart.
func updateJoinLists(ctx context.Context, all []*machine) error {
	return onEach(all, func(m *machine) error {
		list := m.joinList()
		if list == "" || m.settings.get("join") == list {
			return nil
		}
		return m.run(ctx, "settings", m.settings.with("join", list).String())
	})
}

// awaitCluster waits until the named nodes are ready, and until three machines can survive the loss of one.
func (o *Operator) awaitCluster(ctx context.Context, p *plan) error {
	o.notef("waiting for the cluster")
	if err := onEach(p.named, func(m *machine) error { return m.awaitReady(ctx) }); err != nil {
		return err
	}

	voters := filter(p.all, func(m *machine) bool {
		return !isTrue(m.settings.get("non-voter")) && m.settings.get("max-voters") != "1"
	})
	return await(ctx, "the cluster is not complete", func() error {
		status, err := o.status(ctx, p.login)
		if err != nil {
			return err
		}

		for _, m := range p.named {
			if !isAlive(status, m.node) {
				return fmt.Errorf("node %s is not alive", m.node)
			}
		}
		if p.isCreate && len(voters) >= 3 && status.Quorum.Healthy < 3 {
			return fmt.Errorf("only %d voters are healthy", status.Quorum.Healthy)
		}
		return nil
	})
}

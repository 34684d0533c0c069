// Package machines creates, resizes and upgrades a cluster over SSH (ADR 152).
//
// Each command reads the facts of all machines, decides with pure functions, and only then runs the steps of steps.sh.
package machines

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/logins"
	"github.com/pacelinehq/paceline/cmd/cli/ssh"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// API is a cluster's API, reached through a login.
type API interface {
	Cluster(ctx context.Context, opts ...client.Option) (*client.ClusterStatus, error)
	NameCluster(ctx context.Context, name client.ClusterName, opts ...client.Option) (*client.ClusterName, error)
	SetRecoveryKey(ctx context.Context, key client.PublicRecoveryKey, opts ...client.Option) error
	CreateInvitation(ctx context.Context, req client.InvitationRequest, opts ...client.Option) (*client.NewInvitation, error)
	RemoveNode(ctx context.Context, name string, opts ...client.Option) error
	// DrainAndLeave moves a live node's work away, and makes the node leave.
	DrainAndLeave(ctx context.Context, node string) error
	// PoolsOfNodes returns the pool of each node that has one.
	PoolsOfNodes(ctx context.Context) map[string]string
	Close()
}

// Operator runs one command.
type Operator struct {
	// Open connects to a machine. It may prompt, so it is never called concurrently.
	Open    func(context.Context, ssh.Target) (Shell, error)
	Connect func(context.Context, *logins.Login) (API, error)
	Logins  logins.Store
	// Notef prints a line of progress.
	Notef func(format string, args ...any)

	// Executable and Version are those of this program, and Binary is the value of --binary.
	Executable, Version, Binary string

	noting sync.Mutex
	opened []*machine
	api    API
}

// machine is a machine as one command sees it.
type machine struct {
	target ssh.Target
	shell  Shell
	*facts

	node    string
	address netip.Addr
	// stagedSum is set while the machine may have a staged binary.
	stagedSum, stagedVersion string
}

// absentee is a machine of the login that cannot be reached, or that does not run this cluster's node.
type absentee struct {
	logins.Machine
	reason error
}

const (
	// patience bounds each wait for a node or for the cluster.
	patience     = 5 * time.Minute
	pollInterval = 500 * time.Millisecond
	cleanupTime  = 30 * time.Second
)

// Close removes the binaries that were staged but not installed, and ends all connections.
func (o *Operator) Close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTime)
	defer cancel()

	o.disconnect()
	_ = onEach(o.opened, func(m *machine) error {
		defer m.shell.Close()
		if m.stagedSum == "" {
			return nil
		}
		return m.run(ctx, "unstage")
	})
}

// disconnect closes the connection to the API, if there is one.
func (o *Operator) disconnect() {
	if o.api != nil {
		o.api.Close()
	}
	o.api = nil
}

func (o *Operator) notef(format string, args ...any) {
	o.noting.Lock()
	defer o.noting.Unlock()
	o.Notef(format, args...)
}

// inspect connects to a machine, and reads its facts.
func (o *Operator) inspect(ctx context.Context, target ssh.Target) (*machine, error) {
	o.notef("%s: checking", target)
	shell, err := o.Open(ctx, target)
	if err != nil {
		return nil, err
	}

	m := &machine{target: target, shell: shell}
	o.opened = append(o.opened, m)
	if err := m.readFacts(ctx); err != nil {
		return nil, err
	}
	return m, m.checkSystem()
}

// inspectMembers inspects machines of a login. It returns those that run the cluster's node, and the others.
func (o *Operator) inspectMembers(ctx context.Context, login *logins.Login, listed []logins.Machine) (members []*machine, absent []absentee) {
	for _, entry := range listed {
		m, err := o.inspect(ctx, entry.SSH)
		if err == nil {
			err = m.checkOwner(login.Name, login.Cluster, login)
		}
		if err == nil && !m.isMember() {
			err = failure(fsm.Conflict, "%s has no node of cluster %s", m.target, login.Name).
				WithHint("finish the command that has set it up, or run: paceline cluster remove %s --cluster %s", m.target, login.Name)
		}
		if err != nil {
			absent = append(absent, absentee{entry, err})
			continue
		}

		m.node, m.address = m.claim.Node, m.claim.Address
		members = append(members, m)
	}
	return members, absent
}

// status returns the state of the login's cluster, as its leader confirms it.
func (o *Operator) status(ctx context.Context, login *logins.Login) (*client.ClusterStatus, error) {
	if o.api == nil {
		api, err := o.Connect(ctx, login)
		if err != nil {
			return nil, err
		}
		o.api = api
	}

	status, err := o.api.Cluster(ctx, client.WithConsistency(client.Strong))
	switch {
	case err != nil:
		return nil, err
	case status.ID != login.Cluster:
		return nil, failure(fsm.Conflict, "the login %s has reached another cluster", login.Name)
	case status.Leader == "":
		return nil, failure(fsm.Unavailable, "cluster %s has no leader", login.Name).WithHint("see: paceline status")
	}
	return status, nil
}

// checkAbsent refuses to go on without a machine whose node is alive.
func checkAbsent(absent []absentee, status *client.ClusterStatus) error {
	for _, a := range absent {
		if a.Node == "" || isAlive(status, a.Node) {
			return a.reason
		}
	}
	return nil
}

func isAlive(status *client.ClusterStatus, node string) bool {
	return slices.ContainsFunc(status.Members, func(m client.Member) bool { return m.Name == node && m.Status == "alive" })
}

func (m *machine) readFacts(ctx context.Context) error {
	output, err := m.shell.Run(ctx, nil, "facts")
	if err != nil {
		return err
	}

	found, err := parseFacts(output, time.Now())
	if err != nil {
		return failure(fsm.Invalid, "cannot check %s: %v", m.target, err)
	}
	m.facts = found
	return nil
}

func (m *machine) run(ctx context.Context, step string, args ...string) error {
	_, err := m.shell.Run(ctx, nil, step, args...)
	return err
}

// awaitReady waits until the machine's node passes its readiness checks.
func (m *machine) awaitReady(ctx context.Context) error {
	return await(ctx, "node "+m.node+" is not ready", func() error { return m.run(ctx, "ready") })
}

// await repeats a check until it passes. If it still fails after the time of patience, the error begins with problem.
func await(ctx context.Context, problem string, check func() error) error {
	deadline := time.Now().Add(patience)
	for {
		err := check()
		switch {
		case err == nil:
			return nil
		case time.Now().After(deadline):
			return failure(fsm.Unavailable, "%s after %d minutes: %s", problem, patience/time.Minute, exit.ProblemOf(err).Detail)
		case !async.Sleep(ctx, pollInterval):
			return ctx.Err()
		}
	}
}

// onEach calls do for all machines at once, and returns the error of the first machine that has one.
func onEach(all []*machine, do func(*machine) error) error {
	errs := make([]error, len(all))
	var group sync.WaitGroup
	for k, m := range all {
		group.Go(func() { errs[k] = do(m) })
	}

	group.Wait()
	return cmp.Or(errs...)
}

// isNew reports whether a machine's node has yet to found or join the cluster.
func isNew(m *machine) bool { return !m.isMember() }

func filter(all []*machine, keep func(*machine) bool) []*machine {
	return slices.DeleteFunc(slices.Clone(all), func(m *machine) bool { return !keep(m) })
}

func addressesOf(all []*machine) (addresses []netip.Addr) {
	for _, m := range all {
		addresses = append(addresses, m.address)
	}
	return addresses
}

func failure(kind fsm.Kind, format string, args ...any) *fsm.Error {
	return fsm.Errorf(kind, "", "", format, args...)
}

// unchanged adds to an error of the checks that the command has had no effect.
func unchanged(err error) error {
	p := exit.ProblemOf(err)
	p.Detail += "; nothing was changed"
	return &p
}

// withAdvice adds a sentence to an error's hint.
func withAdvice(err error, format string, args ...any) error {
	p := exit.ProblemOf(err)
	if p.Hint != "" {
		p.Hint += "; "
	}
	p.Hint += fmt.Sprintf(format, args...)
	return &p
}

// unfinished adds to an error of a step how to go on.
func unfinished(err error) error { return withAdvice(err, "to continue, run the same command again") }

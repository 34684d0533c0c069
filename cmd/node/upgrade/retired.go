package upgrade

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/routing/oldproxy"
)

const (
	// reportEvery is how often a retiring proxy reports, and reportTimeout how long it waits for the reply.
	reportEvery   = 250 * time.Millisecond
	reportTimeout = 2 * time.Second
	// orphanTime is how long it goes on after its node has died: long enough for systemd to restart that.
	orphanTime = 10 * time.Second
)

// retiree is a node that has yielded its data directory.
type retiree struct {
	p    *Process
	node *node.Node
	id   string
	// replaced is closed when another node serves on its sockets.
	replaced chan struct{}
	// end shuts it down.
	end context.CancelFunc
}

// retire looks after a node that has yielded: it serves until it is replaced, and then keeps its connections for at most drain.
func (p *Process) retire(ctx context.Context, n *node.Node, drain time.Duration) *retiree {
	ctx, end := context.WithCancel(ctx)
	r := &retiree{p: p, node: n, id: rand.Text(), replaced: make(chan struct{}), end: end}

	p.own.Store(r, nil)

	reporting, endReports := context.WithCancel(context.WithoutCancel(ctx))
	p.retirees.Go(func() { r.keepReporting(reporting) })
	p.retirees.Go(func() {
		defer end()
		defer p.own.Delete(r)
		defer endReports()
		defer n.EndTraffic()

		select {
		case <-r.replaced:
			ctx, cancel := context.WithTimeout(ctx, drain)
			defer cancel()
			n.Retire(ctx)
		case <-ctx.Done():
		}
	})
	return r
}

// ownConnections counts those of the retirees in this process. There are several after an upgrade that has failed.
func (p *Process) ownConnections() (sum int) {
	for r := range p.own.Range {
		sum += r.(*retiree).node.Proxy().Usage().Connections
	}
	return sum
}

// keepReporting tells the node what the proxy has open, and does what it replies, until ctx ends.
func (r *retiree) keepReporting(ctx context.Context) {
	var seen uint64
	access := r.node.Proxy().Access()
	defer func() { _, _ = r.report(report{IsLast: true}) }() // without it, the node forgets the proxy a little later

	for present := time.Now(); ; {
		answer, err := r.report(report{Usage: r.usage(), Access: access, RoutesThroughNodes: true, Seen: seen})
		r.node.Proxy().FollowLosses(answer.Suspects)
		if answer.Endpoints != nil {
			r.node.Proxy().Follow(answer.Endpoints, answer.Restricted)
			seen = answer.Digest
		}

		if !isAbsent(err) || !r.isReplaced() { // a node that is only slow has not died
			present = time.Now()
		}
		if answer.Stop || time.Since(present) > orphanTime {
			r.end()
		}
		if !async.Sleep(ctx, reportEvery) {
			return
		}
	}
}

func (r *retiree) isReplaced() bool {
	select {
	case <-r.replaced:
		return true
	default:
		return false
	}
}

func (r *retiree) usage() oldproxy.Usage {
	usage := r.node.Proxy().Usage()
	if r.p.last.Load() == r { // otherwise a later node of this process accounts for its memory
		usage.MemoryBytes = residentBytes()
	}
	return usage
}

func (r *retiree) report(what report) (answer reply, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), reportTimeout)
	defer cancel()

	what.ID = r.id
	if err := call(ctx, r.p.settings.DataDir, pathReport, what, &answer); err != nil {
		return reply{}, err
	}
	return answer, nil
}

// isRelayed reports whether a retiring proxy may propose a command.
func isRelayed(c fsm.Command) bool {
	switch c.(type) {
	case fsm.SessionCommand, fsm.WakeGroup:
		return true
	}
	return false
}

func errNotRelayed(name string) *fsm.Error {
	return fsm.Errorf(fsm.Forbidden, "command", name, "cannot be proposed by a process that has been replaced")
}

// relay implements [node.Relay]. It waits for a node to have the data directory again.
func (p *Process) relay(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	if !isRelayed(c) {
		return fsm.Result{}, errNotRelayed(c.Name())
	}
	sealed, err := fsm.Seal(c, "", "")
	if err != nil {
		return fsm.Result{}, err
	}

	var outcome proposed
	for call(ctx, p.settings.DataDir, pathPropose, proposal{Name: sealed.Name, Body: sealed.Body}, &outcome) != nil {
		if !async.Sleep(ctx, pollEvery) {
			return fsm.Result{}, fsm.Errorf(fsm.NoLeader, "node", p.settings.Name, "is being upgraded")
		}
	}

	if outcome.Error != nil {
		return fsm.Result{}, outcome.Error
	}
	return fsm.Result{Value: outcome.Assignments}, nil
}

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

var fleetZones = []string{"a", "b", "c"}

// agent is one node of a fleet.
type agent struct {
	*keyNode
	zone  string
	voter bool
	// wanted is true while the agent should run; startedAt is its last start.
	wanted    bool
	startedAt time.Time
}

// agents is a cluster of many nodes on loopback. The first ones are its voters.
type agents struct {
	nodes  []*agent
	voters int
	dir    string
	http   *http.Client
	log    func(format string, args ...any)

	leader *agent // as last seen
	term   uint64 // the highest seen
	exits  int    // of agents that nobody had killed
}

// clusterView is what is read of a node's view of the cluster.
type clusterView struct {
	Leader      string
	Term, Index uint64
	Quorum      struct{ Voters, Healthy int }
}

// voterCount is the number of voters that a cluster of this size has by default: odd, and at most five.
func voterCount(size int) int { return min(defaultMaxVoters, size-1+size%2) }

// newAgents lays out the nodes, and starts none. Their ports are fixed and below the ephemeral range: with this many
// nodes, a port that was free a moment ago would be taken by another node's outgoing connection.
func newAgents(o *fleetOptions, size int) (*agents, error) {
	a := &agents{
		voters: voterCount(size), dir: filepath.Join(o.dir, o.logPrefix+strconv.Itoa(size)),
		http: &http.Client{Timeout: attemptDeadline, Transport: &http.Transport{}}, log: o.log,
	}

	for i := range size {
		name := fmt.Sprintf("n%d", i+1)
		base := o.portBase + i*portsPerNode
		if err := checkPortsFree(base); err != nil {
			return nil, err
		}

		n := &agent{
			keyNode: &keyNode{name: name, api: local(base), redis: local(base + redisOffset), debug: local(base + debugOffset)},
			zone:    fleetZones[i%len(fleetZones)], voter: i < a.voters,
		}
		command := []string{
			o.paceline, "agent", "--name", name, "--zone", n.zone, "--data-dir", filepath.Join(a.dir, name),
			"--port-base", strconv.Itoa(base), "--debug-addr", n.debug, "--allow", o.program,
		}
		if !n.voter {
			command = append(command, "--non-voter")
		}
		command = append(command, o.pacelineArgs...)
		if o.canRaise {
			command = withPriority(command, (n.voter || o.raiseAll) && !o.raiseNone)
		}

		n.proc = &proc{
			binary: command[0], args: command[1:], session: true,
			env: []string{"XDG_CONFIG_HOME=" + filepath.Join(a.dir, name+"-config")}, // each has its own, as on its own machine
			log: filepath.Join(o.logDir(), fmt.Sprintf("%s%d-%s.log", o.logPrefix, size, name)),
		}
		if err := os.WriteFile(n.log, nil, 0o644); err != nil {
			return nil, err
		}
		a.nodes = append(a.nodes, n)
	}
	return a, nil
}

// checkPortsFree makes sure that requests for a node cannot reach another program.
func checkPortsFree(base int) error {
	for _, offset := range []int{0, 1, 2, redisOffset, 6, debugOffset, 80} {
		l, err := net.Listen("tcp", local(base+offset))
		if err != nil {
			return fmt.Errorf("%w; choose another -port-base", err)
		}
		if err := l.Close(); err != nil {
			return err
		}
	}
	return nil
}

// launch starts the agent, and keeps it running.
func (n *agent) launch() error {
	n.wanted = true
	n.startedAt = time.Now()
	return n.start()
}

// crash sends SIGKILL, and does not wait for the exit.
func (n *agent) crash() {
	n.wanted = false
	_ = n.Signal(syscall.SIGKILL) // fails only if it does not run
}

func (n *agent) pid() int { return n.Pid() }

// found starts the first node, and waits until it leads.
func (a *agents) found(ctx context.Context) error {
	first := a.nodes[0]
	if err := first.launch(); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, startDeadline)
	defer cancel()
	err := poll(ctx, quickPoll, func() bool { return !first.Running() || a.ready(ctx, first) == nil })
	if err != nil {
		return err
	}
	if !first.Running() {
		return errors.New("it has exited")
	}

	_, err = a.view(ctx)
	return err
}

// restartExited does what the systemd unit does for an agent that fails.
func (a *agents) restartExited() {
	for _, n := range a.nodes {
		if !n.wanted || n.Running() || time.Since(n.startedAt) < restartPause {
			continue
		}

		a.exits++
		a.log("%s has exited and is restarted; see %s", n.name, n.log)
		if err := n.launch(); err != nil {
			a.log("%s: %v", n.name, err)
		}
	}
}

// ready asks one node for its readiness.
func (a *agents) ready(ctx context.Context, n *agent) error {
	if err := callAPI(ctx, a.http, n.api, http.MethodGet, "/readyz", nil, nil); err != nil {
		return fmt.Errorf("%s: %w", n.name, err)
	}
	return nil
}

// view asks the voters, and returns the view of the newest term that has a leader.
func (a *agents) view(ctx context.Context) (clusterView, error) {
	var newest clusterView
	var errs []error
	for _, n := range a.nodes[:a.voters] {
		if !n.wanted {
			continue
		}

		var v clusterView
		if err := callAPI(ctx, a.http, n.api, http.MethodGet, "/v1/cluster", nil, &v); err != nil {
			errs = append(errs, err)
			continue
		}
		a.term = max(a.term, v.Term)
		if v.Leader == n.name && v.Term >= newest.Term {
			newest = v
			a.leader = n
		}
	}

	if newest.Leader == "" {
		return newest, errors.Join(append(errs, errors.New("no voter leads"))...)
	}
	return newest, nil
}

// observer is the node that takes the benchmark's requests: a voter, which is not short of CPU time, and if possible
// not the leader, whose work is measured.
func (a *agents) observer() *agent {
	for _, n := range a.nodes[:a.voters] {
		if n != a.leader && n.wanted && n.Running() {
			return n
		}
	}
	return a.leader
}

// call is one request to the observer.
func (a *agents) call(ctx context.Context, method, path string, body, into any) error {
	return callAPI(ctx, a.http, a.observer().api, method, path, body, into)
}

// zoneToLose is a zone without the leader, with as many voters as possible.
func (a *agents) zoneToLose() string {
	if a.leader.zone == fleetZones[0] {
		return fleetZones[1]
	}
	return fleetZones[0]
}

// follower is the last node that neither leads nor is in the zone to lose: a non-voter, if there are enough.
func (a *agents) follower() *agent {
	for _, n := range slices.Backward(a.nodes) {
		if n != a.leader && n.zone != a.zoneToLose() {
			return n
		}
	}
	return a.leader
}

// crashAll kills agents at once, and waits for their exit. Their instances become children of this process.
func crashAll(list []*agent) {
	for _, n := range list {
		n.crash()
	}
	for _, n := range list {
		if n.Running() {
			<-n.Exited()
		}
	}
}

// stop kills the agents first, so that nothing is started again, then all that they have left, and removes the data.
func (a *agents) stop() error {
	crashAll(a.nodes)
	a.http.CloseIdleConnections()
	return errors.Join(harness.KillDescendants(), os.RemoveAll(a.dir))
}

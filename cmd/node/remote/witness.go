package remote

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/portstream"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// maxWitnesses is how many nodes are tried until one can ask an instance.
const maxWitnesses = 3

type witnessRequest struct {
	Instance string `json:"instance"`
}

// witnessResponse is the result of a witness's health check.
type witnessResponse struct {
	// Asked is false when this node cannot ask the instance.
	Asked bool `json:"asked"`
	// Problem is what is wrong with the instance; empty for nothing.
	Problem string `json:"problem,omitempty"`
	// TimedOut says that the problem is a timeout.
	TimedOut bool `json:"timedOut,omitempty"`
}

// problem is the error of a failed check.
type problem string

// Error implements error.
func (p problem) Error() string { return string(p) }

// timeout is the error of a check that has timed out.
type timeout struct{ problem }

// Is makes the error match [context.DeadlineExceeded].
func (timeout) Is(target error) bool { return target == context.DeadlineExceeded }

// LivenessCluster is a [Cluster] that knows which nodes gossip finds alive.
type LivenessCluster interface {
	Cluster
	Alive(node string) (alive, known bool)
}

// Prober runs one health check against an address.
type Prober interface {
	Ask(ctx context.Context, address string, c fsm.HealthCheck) error
	// AskThrough runs it on a connection from dial.
	AskThrough(ctx context.Context, dial func(context.Context) (net.Conn, error), i *fsm.Instance, c fsm.HealthCheck) error
}

// NodeDialer connects to an instance with turns through its node; see [portstream.Sessions].
type NodeDialer interface {
	Dial(ctx context.Context, node, instance, address string, timeout time.Duration) (net.Conn, error)
}

// Witness has an unhealthy instance checked by a node other than its own. Only the id of
// the instance is sent: the checking node takes the address and the check from its own state.
type Witness struct {
	node         string
	cluster      LivenessCluster
	agent        Prober
	nodes        NodeDialer
	activity     *Activity
	instanceHost func() string
}

// NewWitness returns the client of a node whose own instances listen on instanceHost.
func NewWitness(node string, c LivenessCluster, agent Prober, nodes NodeDialer, instanceHost func() string) *Witness {
	return &Witness{node: node, cluster: c, agent: agent, nodes: nodes, activity: NewActivity(c), instanceHost: instanceHost}
}

// Serve checks the instances that the leader names.
func (w *Witness) Serve() {
	callWitness.Serve(w.cluster, func(ctx context.Context, req witnessRequest) (witnessResponse, error) {
		i, err := w.cluster.State().Instances.Lookup(req.Instance)
		if err != nil {
			return witnessResponse{}, err
		}
		t, err := w.cluster.State().TemplateAt(i.Template, i.Version)
		if err != nil {
			return witnessResponse{}, err
		}
		g, _ := w.cluster.State().Groups.Get(i.Group)
		return w.askHere(ctx, i, g.Check(t)), nil
	})
}

// Ask implements [scaling.Witness]. This node, the leader, runs the check itself, unless the instance runs here: then it
// tries up to maxWitnesses other nodes. It returns the node that checked, or "" if none could, and the check's error.
func (w *Witness) Ask(ctx context.Context, i *fsm.Instance, c fsm.HealthCheck) (by string, err error) {
	if i.Node != w.node {
		return judged(w.node, w.askHere(ctx, i, c))
	}

	tried := 0
	for name, row := range w.cluster.State().Nodes.All() {
		alive, _ := w.cluster.Alive(name)
		if name == i.Node || row.State == fsm.NodeStateDown || !alive {
			continue
		}
		tried++
		if tried > maxWitnesses {
			break
		}

		response, err := callWitness.Ask(ctx, w.cluster.Call, name, witnessRequest{Instance: i.ID})
		if err == nil && response.Asked {
			return judged(name, response)
		}
	}
	return "", nil
}

// judged converts a witness's response into the results of [Witness.Ask].
func judged(by string, a witnessResponse) (string, error) {
	switch {
	case !a.Asked:
		return "", nil
	case a.TimedOut:
		return by, timeout{problem(a.Problem)}
	case a.Problem != "":
		return by, problem(a.Problem)
	}
	return by, nil
}

// askHere runs the health check of another node's instance from this node.
// A check that times out passes if the instance has completed a request meanwhile.
func (w *Witness) askHere(ctx context.Context, i *fsm.Instance, c fsm.HealthCheck) witnessResponse {
	begun := time.Now()
	err := w.check(ctx, i, c)
	timedOut := c.Timeout > 0 && time.Since(begun) >= c.Timeout.Std()
	switch {
	case errors.Is(err, driver.ErrNotChecked):
		return witnessResponse{}
	case err == nil, timedOut && w.activity.Of(ctx, i.Node)[i.ID].CompletedAt.After(begun):
		return witnessResponse{Asked: true}
	}

	if quoting, ok := errors.AsType[*driver.OutputError](err); ok { // the leader logs the problem
		err = quoting.Err
	}
	return witnessResponse{Asked: true, Problem: err.Error(), TimedOut: timedOut}
}

// check runs the check, or returns [driver.ErrNotChecked]. It dials a loopback address only if this node's own instances
// listen on loopback too; otherwise that address belongs to another program.
func (w *Witness) check(ctx context.Context, i *fsm.Instance, c fsm.HealthCheck) error {
	switch {
	case i.Address == "":
		return driver.ErrNotChecked
	case w.cluster.State().IsReachedThroughNode(i):
		return w.checkThroughNode(ctx, i, c)
	case config.IsLoopback(i.Address) && !w.sharesLoopback():
		return driver.ErrNotChecked
	}
	return w.agent.Ask(ctx, i.Address, c)
}

// checkThroughNode checks an instance with turns. Its node does not lead to a check's own port, and a check that has got
// no word from that node says nothing about the instance.
func (w *Witness) checkThroughNode(ctx context.Context, i *fsm.Instance, c fsm.HealthCheck) error {
	if c.Port != 0 {
		return driver.ErrNotChecked
	}

	var hasReachedNode atomic.Bool
	dial := func(ctx context.Context) (net.Conn, error) {
		conn, err := w.nodes.Dial(ctx, i.Node, i.ID, i.Address, c.Timeout.Std()/2) // so that the node can report a timeout
		hasReachedNode.Store(!errors.Is(err, portstream.ErrLink) && !errors.Is(err, context.Canceled))
		return conn, err
	}

	err := w.agent.AskThrough(ctx, dial, i, c)
	if !hasReachedNode.Load() {
		return driver.ErrNotChecked
	}
	return err
}

func (w *Witness) sharesLoopback() bool {
	own := w.instanceHost()
	return own == "" || config.IsLoopback(net.JoinHostPort(own, "0"))
}

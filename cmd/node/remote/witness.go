package remote

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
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
}

// Witness has an unhealthy instance checked by a node other than its own. Only the id of
// the instance is sent: the checking node takes the address and the check from its own state.
type Witness struct {
	node         string
	cluster      LivenessCluster
	agent        Prober
	activity     *Activity
	instanceHost func() string
}

// NewWitness returns the client of a node whose own instances listen on instanceHost.
func NewWitness(node string, c LivenessCluster, agent Prober, instanceHost func() string) *Witness {
	return &Witness{node: node, cluster: c, agent: agent, activity: NewActivity(c), instanceHost: instanceHost}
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

// askHere runs the health check of another node's instance from this node. It checks a loopback address only if this
// node's own instances listen on loopback too; otherwise that address belongs to another program.
// A check that times out passes if the instance has completed a request meanwhile.
func (w *Witness) askHere(ctx context.Context, i *fsm.Instance, c fsm.HealthCheck) witnessResponse {
	if i.Address == "" || (config.IsLoopback(i.Address) && !w.sharesLoopback()) {
		return witnessResponse{}
	}

	begun := time.Now()
	err := w.agent.Ask(ctx, i.Address, c)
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

func (w *Witness) sharesLoopback() bool {
	own := w.instanceHost()
	return own == "" || config.IsLoopback(net.JoinHostPort(own, "0"))
}

package remote

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/node/config"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// maxWitnesses is how many nodes are tried until one can ask an instance.
const maxWitnesses = 3

type askRequest struct {
	Instance string `json:"instance"`
}

// askAnswer is what a node has found out.
type askAnswer struct {
	// Asked is false when this node cannot ask the instance.
	Asked bool `json:"asked"`
	// Problem is what is wrong with the instance; empty for nothing.
	Problem string `json:"problem,omitempty"`
}

// problem is the error of a failed check.
type problem string

// Error implements error.
func (p problem) Error() string { return string(p) }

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
	handleJSON(w.cluster, callAsk, func(ctx context.Context, req askRequest) (any, error) {
		i, err := w.cluster.State().Instances.Lookup(req.Instance)
		if err != nil {
			return nil, err
		}
		t, err := w.cluster.State().TemplateAt(i.Template, i.Version)
		if err != nil {
			return nil, err
		}
		g, _ := w.cluster.State().Groups.Get(i.Group)
		return w.askHere(ctx, i, g.Check(t)), nil
	})
}

// Ask implements [scaling.Witness]: this node, the leader, asks by itself, or
// has another node do it when the instance runs here.
func (w *Witness) Ask(ctx context.Context, i *fsm.Instance, c fsm.HealthCheck) (by string, err error) {
	if i.Node != w.node {
		return judged(w.node, w.askHere(ctx, i, c))
	}
	raw, err := json.Marshal(askRequest{Instance: i.ID})
	if err != nil {
		return "", err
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
		var a askAnswer
		answer, err := w.cluster.Call(ctx, name, callAsk, raw)
		if err == nil {
			err = json.Unmarshal(answer, &a)
		}
		if err == nil && a.Asked {
			return judged(name, a)
		}
	}
	return "", nil
}

func judged(by string, a askAnswer) (string, error) {
	switch {
	case !a.Asked:
		return "", nil
	case a.Problem != "":
		return by, problem(a.Problem)
	}
	return by, nil
}

// askHere checks an instance of another node from here. A loopback address
// means the same machine only where this node's own instances have one too;
// anywhere else it would be answered by somebody else. A timeout passes if the instance has completed a request meanwhile.
func (w *Witness) askHere(ctx context.Context, i *fsm.Instance, c fsm.HealthCheck) askAnswer {
	if i.Address == "" || (config.IsLoopback(i.Address) && !w.sharesLoopback()) {
		return askAnswer{}
	}

	begun := time.Now()
	err := w.agent.Ask(ctx, i.Address, c)
	timedOut := c.Timeout > 0 && time.Since(begun) >= c.Timeout.Std()
	switch {
	case errors.Is(err, driver.ErrNotChecked):
		return askAnswer{}
	case err == nil, timedOut && w.activity.Of(ctx, i.Node)[i.ID].CompletedAt.After(begun):
		return askAnswer{Asked: true}
	}

	if quoting, ok := errors.AsType[*driver.OutputError](err); ok { // the leader logs the problem
		err = quoting.Err
	}
	return askAnswer{Asked: true, Problem: err.Error()}
}

func (w *Witness) sharesLoopback() bool {
	own := w.instanceHost()
	return own == "" || config.IsLoopback(net.JoinHostPort(own, "0"))
}

package conditions

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// pollEvery is the pause between two rounds, and pollTimeout how long a round waits for responses.
	pollEvery   = 2 * time.Second
	pollTimeout = time.Second
	// recordTimeout bounds one proposal.
	recordTimeout = 5 * time.Second
)

// Report is a node's response to the leader.
type Report struct {
	Incarnation uint64              `json:"incarnation"`
	Conditions  []fsm.NodeCondition `json:"conditions,omitempty"`
	// Blocked names the running nodes that this one has been unable to call for a while.
	Blocked []string `json:"blocked,omitempty"`
}

// Nodes asks all nodes for their conditions.
type Nodes interface {
	// Collect tells the nodes the leader's applied index, and returns the reports of those that respond.
	Collect(ctx context.Context, index uint64) map[string]Report
}

// Cluster is what a recorder needs of the cluster.
type Cluster interface {
	State() *fsm.State
	Propose(ctx context.Context, c fsm.Command) (fsm.Result, error)
}

// Recorder copies the conditions of all nodes into the replicated state. It runs on the leader, and remembers
// nothing between rounds. A node that does not respond keeps the conditions that it has reported.
type Recorder struct {
	node    string
	cluster Cluster
	nodes   Nodes
	log     *slog.Logger
}

// NewRecorder returns the recorder of a node.
func NewRecorder(node string, c Cluster, nodes Nodes, log *slog.Logger) *Recorder {
	return &Recorder{node: node, cluster: c, nodes: nodes, log: log}
}

// Run records conditions until ctx ends.
func (r *Recorder) Run(ctx context.Context, term uint64) error {
	ctx = fsm.WithActor(ctx, "node conditions")
	for async.Sleep(ctx, pollEvery) {
		r.round(ctx, r.cluster.State(), term)
	}
	return nil
}

func (r *Recorder) round(ctx context.Context, s *fsm.State, term uint64) {
	limited, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	reports := r.nodes.Collect(limited, s.Index())

	for name, n := range s.Nodes.All() {
		// The report of a newer process counts: its fault may be what keeps it from registering.
		list := n.Conditions
		if report, responded := reports[name]; responded && report.Incarnation >= n.Incarnation {
			list = report.Conditions
		}

		// A blocked leader keeps its shards, because the nodes that cannot call it could not confirm their reads.
		if s.Level() >= fsm.LevelLoad && n.State != fsm.NodeStateDown {
			list = withBlocked(list, name != r.node && isBlocked(s, n, reports))
		}

		list = fsm.NormalizeConditions(list)
		if !slices.EqualFunc(list, n.Conditions, fsm.NodeCondition.Same) {
			r.record(ctx, fsm.RecordConditions{Node: name, Incarnation: n.Incarnation, Conditions: list, Term: term})
		}
	}
}

func (r *Recorder) record(ctx context.Context, c fsm.RecordConditions) {
	limited, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()

	_, err := r.cluster.Propose(limited, c)
	switch {
	case ctx.Err() != nil:
	case err != nil:
		r.log.Warn("cannot record the conditions of a node; will retry", "peer", c.Node, "error", err)
	case len(c.Conditions) == 0:
		r.log.Info("node has no conditions any more", "peer", c.Node)
	default:
		r.log.Warn("node conditions changed", "peer", c.Node, "conditions", c.Conditions)
	}
}

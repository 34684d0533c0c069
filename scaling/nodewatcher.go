package scaling

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// NodeWatcherConfig configures a [NodeWatcher]. Zero fields mean the defaults.
type NodeWatcherConfig struct {
	// Every is the time between two looks.
	Every time.Duration
	// Confirm is how long a node has to be silent without a break.
	Confirm time.Duration
	// ConfirmSlow replaces Confirm for a node of which nothing is known (it
	// never came back after the leader's own start), and while more than half
	// of the nodes look silent: then the fault is more likely in the view. It also holds
	// for a node that has announced an upgrade in place.
	ConfirmSlow time.Duration
	// Witness checks the instances of silent nodes. Those that respond are retained; without it, none is.
	Witness Witness
	Log     *slog.Logger
	Metrics *Metrics
}

// NodeWatcher declares nodes down, and tells which of their instances still respond. It runs on the leader.
//
//	         silent               silent for Confirm
//	alive ───────────► suspected ───────────────────► NodeDown proposed
//	  ▲                    │
//	  └────────────────────┘ answers, or has another incarnation
type NodeWatcher struct {
	cfg     NodeWatcherConfig
	cluster Cluster
	nodes   Liveness
}

// NewNodeWatcher returns a node watcher.
func NewNodeWatcher(cfg NodeWatcherConfig, cluster Cluster, nodes Liveness) *NodeWatcher {
	cfg.Every = orDefault(cfg.Every, 250*time.Millisecond)
	cfg.Confirm = orDefault(cfg.Confirm, 3*time.Second)
	cfg.ConfirmSlow = orDefault(cfg.ConfirmSlow, time.Minute)
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	if cfg.Metrics == nil {
		cfg.Metrics = unregistered()
	}
	return &NodeWatcher{cfg: cfg, cluster: cluster, nodes: nodes}
}

// suspicion is a node's silence so far.
type suspicion struct {
	incarnation uint64
	since       time.Time
	known       bool
}

// Run watches until ctx ends, which gives nil, or until the log has moved on
// to a later term, which gives an error.
func (w *NodeWatcher) Run(ctx context.Context, term uint64) error {
	ctx = fsm.WithActor(ctx, loopNodeWatcher)
	ctx, cancel := context.WithCancel(ctx)
	instances := newProber(w.cfg.Witness)
	defer instances.wg.Wait()
	defer cancel()

	silent := map[string]suspicion{}
	for {
		s := w.cluster.State()
		if err := superseded(s, term); err != nil {
			return err
		}
		silent = w.look(s, silent)
		instances.look(ctx, s, silent)
		w.declare(ctx, s, silent, instances, term)
		w.endRetention(ctx, s, instances, term)
		if !async.Sleep(ctx, w.cfg.Every) {
			return nil
		}
	}
}

// look returns the nodes that are silent now, and since when without a break.
// A silence is measured from the leader's own first look: what an earlier
// leader suspected has to be confirmed again.
func (w *NodeWatcher) look(s *fsm.State, before map[string]suspicion) map[string]suspicion {
	now := time.Now()
	nodes := nodesNotDown(s)
	alive, known := make([]bool, len(nodes)), make([]bool, len(nodes))
	staggered(len(nodes), dialHeadStart, func(k int) { alive[k], known[k] = w.nodes.Alive(nodes[k].Name) })

	silent := map[string]suspicion{}
	for k, n := range nodes {
		if alive[k] && known[k] {
			continue
		}
		sus := suspicion{incarnation: n.Incarnation, since: now, known: known[k]}
		if b, ok := before[n.Name]; ok && b.incarnation == n.Incarnation {
			sus.since = b.since
			if sus.known && !b.known {
				sus.since = now // the hint is new
			}
		}
		silent[n.Name] = sus
	}
	return silent
}

func nodesNotDown(s *fsm.State) (nodes []*fsm.Node) {
	for _, n := range s.Nodes.All() {
		if n.State != fsm.NodeStateDown {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// declare proposes NodeDown for each node that was silent for long enough. It waits for no probe.
func (w *NodeWatcher) declare(ctx context.Context, s *fsm.State, silent map[string]suspicion, instances *prober, term uint64) {
	isViewInDoubt := len(silent)*2 > len(nodesNotDown(s))
	var due []string
	for name, sus := range silent {
		needed := w.cfg.Confirm
		if !sus.known || isViewInDoubt || isUpgrading(s, name) {
			needed = w.cfg.ConfirmSlow
		}
		if time.Since(sus.since) >= needed {
			due = append(due, name)
		}
	}

	inParallel(len(due), parallelProposals, func(k int) {
		responding, _ := instances.verdicts(s, due[k])
		w.markDown(ctx, due[k], silent[due[k]], responding, term)
	})
}

// markDown proposes NodeDown for one node. responding names its instances that are retained.
func (w *NodeWatcher) markDown(ctx context.Context, name string, sus suspicion, responding []string, term uint64) {
	if ctx.Err() != nil {
		return
	}

	quiet := time.Since(sus.since)
	down := fsm.NodeDown{Node: name, Incarnation: sus.incarnation, Reason: w.downReason(name), Term: term}
	if len(responding) > 0 {
		down.Responding = &responding
	}
	if _, err := w.cluster.Propose(ctx, down); err != nil {
		w.cfg.Metrics.failures.WithLabelValues(loopNodeWatcher).Inc()
		w.cfg.Log.Warn("cannot mark an unresponsive node as down yet", "peer", name, "error", err)
		return
	}
	w.cfg.Metrics.nodesDown.Inc()
	w.cfg.Log.Warn("node declared down", "peer", name, "suspected_for", seconds(quiet), "responding_instances", len(responding))
}

// downReason distinguishes a graceful shutdown from a failure.
func (w *NodeWatcher) downReason(name string) string {
	if w.nodes.HasLeft(name) {
		return "the node was shut down"
	}
	return "the node stopped responding"
}

// isUpgrading reports whether a node has announced an upgrade in place, during which its proxy and instances serve.
func isUpgrading(s *fsm.State, name string) bool {
	n, exists := s.Nodes.Get(name)
	return exists && !n.Stopping && n.GraceUntil.After(s.Time())
}

// endRetention gives up the instances of down nodes that have ceased to respond.
func (w *NodeWatcher) endRetention(ctx context.Context, s *fsm.State, instances *prober, term uint64) {
	for name, n := range s.Nodes.All() {
		if len(n.Responding) == 0 {
			continue
		}

		_, failing := instances.verdicts(s, name)
		if len(failing) == 0 {
			continue
		}

		_, err := w.cluster.Propose(ctx, fsm.EndRetention{Node: name, Incarnation: n.Incarnation, Instances: failing, Term: term})
		if err != nil && ctx.Err() == nil {
			w.cfg.Metrics.failures.WithLabelValues(loopNodeWatcher).Inc()
			w.cfg.Log.Warn("cannot give up the unresponsive instances of a down node yet", "peer", name, "error", err)
		}
	}
}

package node

import (
	"context"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/listeners"
	"github.com/pacelinehq/paceline/durablekeys/repair"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turnhistory"
	"github.com/pacelinehq/paceline/durablekeys/turns"
)

// newTurnHistory makes the history of the turns that this node runs.
func (n *Node) newTurnHistory() error {
	n.turnHistory = turnhistory.New(n.cluster)
	return nil
}

// newScheduler makes what runs the work of the durable keys whose stored shards this node leads.
func (n *Node) newScheduler() error {
	queue := scheduler.NewQueue(n.cluster, n.cfg.Name)
	n.remote.busyKeys.Serve(queue.Busiest) // a node without a store has none
	n.remote.turns.Serve(n.turnHistory, n.store != nil)
	if n.store == nil {
		return nil
	}

	keys := n.store.Turns()
	cfg := turns.Config{
		Cluster: n.cluster, Queue: queue, Store: keys, Caller: keys, Nodes: keys, Alarms: n.store.DurableKeys(),
		Sender: n.env.TurnSender, AlarmSender: n.env.AlarmSender, Observe: n.observeTurn,
	}
	if cfg.AlarmSender == nil && n.proxy != nil {
		cfg.Sender, cfg.AlarmSender = n.proxy, n.proxy
	}
	if n.env.WrapTurnStore != nil {
		cfg.Store = n.env.WrapTurnStore(keys)
	}
	if n.env.WrapTurnCluster != nil {
		cfg.Cluster = n.env.WrapTurnCluster(n.cluster)
	}

	n.hub = listeners.NewHub(listeners.Config{Node: n.cfg.Name, Cluster: cfg.Cluster, Store: cfg.Store, Caller: keys})
	cfg.Audience = n.hub
	runner := turns.NewRunner(cfg)
	kinds := []scheduler.Kind{repair.Repairer{Cluster: n.cluster, Store: n.store.Repairs()}.Kind()}
	if cfg.AlarmSender != nil {
		kinds = append(kinds, runner.Kinds()...)
		keys.HandleTurns(runner.Serve)
	}
	n.scheduler = scheduler.New(scheduler.Config{Store: cfg.Alarms, Queue: queue, Kinds: kinds, Log: n.log})
	return n.reg.Register(turnCollector{n.scheduler, runner})
}

// observeTurn gets the outcome of each turn that this node has run.
func (n *Node) observeTurn(o *turns.Outcome) {
	n.turnHistory.Add(o)
	n.keyMetrics.ObserveTurn(o)
	if n.env.ObserveTurn != nil {
		n.env.ObserveTurn(*o)
	}
}

func (n *Node) startScheduler(ctx context.Context) {
	if n.scheduler != nil {
		n.wg.Go(func() { n.scheduler.Run(ctx) })
		n.wg.Go(func() { n.hub.Run(ctx) })
		n.wg.Go(func() { n.turnHistory.Run(ctx) })
	}
}

// TurnTaker takes the turns of the requests that enter through this node; nil for a node without a store.
func (n *Node) TurnTaker() durablekeys.TurnTaker {
	if n.turnClient == nil {
		return nil
	}
	return n.turnClient
}

// ListenerOpener opens the listeners whose connections this node holds; nil for a node without a store.
func (n *Node) ListenerOpener() durablekeys.ListenerOpener {
	if n.keyListeners == nil {
		return nil
	}
	return n.keyListeners
}

// TurnCaller reaches the leaders of durable keys for this node's predecessor; nil for a node without a store.
func (n *Node) TurnCaller() turns.Caller {
	if n.store == nil {
		return nil
	}
	return n.store.Turns()
}

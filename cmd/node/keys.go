package node

import (
	"context"
	"path/filepath"

	"github.com/pacelinehq/paceline/durablekeys/keyserver"
	"github.com/pacelinehq/paceline/durablekeys/keyservice"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/monitoring/nodereport"
)

// newDurableKeys makes the clients of durable keys, which the proxy needs.
func (n *Node) newDurableKeys() error {
	queue := scheduler.NewQueue(n.cluster, n.cfg.Name)
	n.remote.busyKeys.Serve(queue.Busiest) // a node without a store has none
	n.remote.turns.Serve(n.pastTurns, n.store != nil)
	if n.store == nil {
		return nil
	}

	n.keys = keyservice.New(keyservice.Config{
		Node: n.cfg.Name, Cluster: n.cluster, History: n.pastTurns, Queue: queue, Log: n.log,
		Keys: n.store.DurableKeys(), Turns: n.store.Turns(), Repairs: n.store.Repairs(), Eraser: n.store.Eraser(), Indexes: n.store,
		MemoryBytes: trafficMemory(&n.cfg, &n.env),
	})
	return nil
}

// openKeysPort returns the server for this process's instances. A predecessor has registered before it yields, so
// its instances count too, if the port has stayed open.
func (n *Node) openKeysPort() *keyservice.Port {
	home := keyserver.Home{Node: n.cfg.Name}
	if !n.env.Takeover.keepsKeysPort() {
		home.Incarnation = n.row.Incarnation
	}
	var clientsFile string
	if n.env.isOnMachine() {
		clientsFile = filepath.Join(n.cfg.DataDir, "key-clients.json")
	}

	port := n.keys.OpenPort(home, n.cfg.KeysPort, clientsFile)
	n.components.add(component{
		name: "keys port", on: hooks{serve: n.loops.start(port.Run)},
		report: func(r *diagnosis.Report) { port.AddCalls(r.Owners) },
	})
	return port
}

// scheduleKeys has the proxy deliver the work of durable keys, and adds their component.
func (n *Node) scheduleKeys() error {
	keys := n.keys
	if keys == nil {
		return nil
	}

	delivery := keyservice.Delivery{
		Turns: n.env.TurnSender, Alarms: n.env.AlarmSender, WrapStore: n.env.WrapTurnStore, WrapCluster: n.env.WrapTurnCluster, Observe: n.env.ObserveTurn,
	}
	if delivery.Alarms == nil && n.proxy != nil {
		delivery.Turns, delivery.Alarms = n.proxy, n.proxy
	}
	if delivery.Turns != nil && n.env.WrapTurnSender != nil {
		delivery.Turns = n.env.WrapTurnSender(delivery.Turns)
	}
	keys.Schedule(delivery)

	awaitRequests := func(ctx context.Context) {
		if n.started.isOpen() { // otherwise the announced stop in the state is an earlier process's
			keys.AwaitRequests(ctx, n.remote.inFlight, requestsTimeout)
		}
	}
	n.components.add(component{
		name:    "durable keys",
		on:      hooks{serve: n.loops.start(keys.Loops()...), awaitKeyRequests: awaitRequests},
		metrics: keys.Metrics(),
		report: func(r *diagnosis.Report) {
			nodereport.DurableKeys(r, keys.Scheduler())
			r.PausedKeys, r.Erasure = n.store.DurableKeys().CountPaused(), n.store.Eraser().Backlog()
		},
		api: func(c *httpapi.Config) {
			c.DurableKeys, c.DurableCounter = n.store.DurableKeys(), n.store
			c.Repairs, c.Eraser = keys.Repairer(), n.store.Eraser()
		},
	})
	return nil
}

// DurableKeys is the node's part in durable keys; nil without a store.
func (n *Node) DurableKeys() *keyservice.Service { return n.keys }

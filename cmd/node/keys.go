package node

import (
	"context"
	"path/filepath"

	"github.com/pacelinehq/paceline/durablekeys/keyserver"
	"github.com/pacelinehq/paceline/durablekeys/keyservice"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turnhistory"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/monitoring/nodereport"
)

// newDurableKeys makes the clients of durable keys, which the proxy needs.
func (n *Node) newDurableKeys(past *turnhistory.History) {
	queue := scheduler.NewQueue(n.cluster, n.cfg.Name)
	n.remote.busyKeys.Serve(queue.Busiest) // a node without a store has none
	n.remote.turns.Serve(past, n.store != nil)
	if n.store == nil {
		return
	}

	n.keys = keyservice.New(keyservice.Config{
		Node: n.cfg.Name, Cluster: n.cluster, History: past, Queue: queue, Log: n.log,
		Keys: n.store.DurableKeys(), Turns: n.store.Turns(), Repairs: n.store.Repairs(), Eraser: n.store.Eraser(),
	})
}

// openKeysPort returns the server for this process's instances. A predecessor has registered before it yields, so
// its instances count too, if the port has stayed open.
func (n *Node) openKeysPort() *keyservice.Port {
	cfg := keyservice.PortConfig{Home: keyserver.Home{Node: n.cfg.Name}, Port: n.cfg.KeysPort}
	if !n.env.Takeover.keepsKeysPort() {
		cfg.Home.Incarnation = n.row.Incarnation
	}
	if n.env.isOnMachine() {
		cfg.ClientsFile = filepath.Join(n.cfg.DataDir, "key-clients.json")
	}

	port := n.keys.OpenPort(cfg)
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
		report:  func(r *diagnosis.Report) { nodereport.DurableKeys(r, keys.Findings()) },
		api: func(c *httpapi.Config) {
			c.DurableKeys, c.DurableCounter = n.store.DurableKeys(), n.store
			c.Repairs, c.Eraser = keys.Repairer(), n.store.Eraser()
		},
	})
	return nil
}

// DurableKeys is the node's part in durable keys; nil without a store.
func (n *Node) DurableKeys() *keyservice.Service { return n.keys }

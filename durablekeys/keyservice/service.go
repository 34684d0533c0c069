// Package keyservice puts the parts of durable keys together for one node: the clients of turns and listeners, the
// scheduler with its runner, and the server behind the keys port. It supplies their loops and metrics.
package keyservice

import (
	"context"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/keymetrics"
	"github.com/pacelinehq/paceline/durablekeys/listeners"
	"github.com/pacelinehq/paceline/durablekeys/repair"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turnhistory"
	"github.com/pacelinehq/paceline/durablekeys/turns"
)

// Cluster is what durable keys need of the cluster.
type Cluster interface {
	repair.Cluster
	listeners.Cluster
}

// Keys is the part of the store that holds the values and the agenda of durable keys.
type Keys interface {
	durablekeys.Storage
	scheduler.Store
}

// Config is what a [Service] is made of.
type Config struct {
	Node    string
	Cluster Cluster
	// Keys, Turns, Repairs, Eraser and Indexes are the node's store.
	Keys    Keys
	Turns   turns.Backend
	Repairs repair.Store
	Eraser  durablekeys.Eraser
	Indexes keymetrics.IndexMeasurer
	// History records the turns, and Queue orders them. Other nodes read both.
	History *turnhistory.History
	Queue   *scheduler.Queue
	Log     *slog.Logger
	// MemoryBytes is that of [turns.Config].
	MemoryBytes int64
}

// Service is a node's part in durable keys.
type Service struct {
	cfg       Config
	client    *turns.Client
	listeners *listeners.Client
	metrics   *keymetrics.Metrics
	port      *Port // nil until OpenPort

	// Schedule makes these.
	hub       *listeners.Hub
	runner    *turns.Runner
	scheduler *scheduler.Scheduler
}

// New returns a service with the clients that the proxy needs. Call [Service.Schedule] before it runs.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, client: turns.NewClient(cfg.Cluster, cfg.Turns), metrics: keymetrics.New(cfg.Cluster, cfg.Eraser.Backlog)}
	s.listeners = listeners.NewClient(cfg.Cluster, s.client)
	return s
}

// Delivery is how work reaches the owners of keys.
type Delivery struct {
	// Turns and Alarms are usually the proxy. Without Alarms, the node runs only repairs.
	Turns  durablekeys.TurnSender
	Alarms durablekeys.AlarmSender

	// WrapStore and WrapCluster let a test change what turns see, and Observe gives it their outcomes. Each may be nil.
	WrapStore   func(turns.Store) turns.Store
	WrapCluster func(turns.Cluster) turns.Cluster
	Observe     func(turns.Outcome)
}

// Schedule makes what runs the work of the keys whose stored shards this node leads.
// It is a step of its own, because the proxy that delivers the work is made from the service's clients.
func (s *Service) Schedule(d Delivery) {
	backend := s.cfg.Turns
	cfg := turns.Config{
		Cluster: s.cfg.Cluster, Queue: s.cfg.Queue, Store: backend, Caller: backend, Nodes: backend, Alarms: s.cfg.Keys,
		Sender: d.Turns, AlarmSender: d.Alarms, MemoryBytes: s.cfg.MemoryBytes,
	}
	cfg.Observe = func(o *turns.Outcome) {
		s.cfg.History.Add(o)
		s.metrics.ObserveTurn(o)
		if d.Observe != nil {
			d.Observe(*o)
		}
	}
	if d.WrapStore != nil {
		cfg.Store = d.WrapStore(backend)
	}
	if d.WrapCluster != nil {
		cfg.Cluster = d.WrapCluster(s.cfg.Cluster)
	}

	watched := struct {
		turns.Cluster
		turns.Watcher
	}{cfg.Cluster, s.cfg.Cluster}
	s.hub = listeners.NewHub(listeners.Config{Node: s.cfg.Node, Cluster: watched, Store: cfg.Store, Caller: backend})
	cfg.Audience = s.hub
	s.runner = turns.NewRunner(cfg)

	kinds := []scheduler.Kind{repair.Repairer{Cluster: s.cfg.Cluster, Store: s.cfg.Repairs}.Kind()}
	if d.Alarms != nil {
		kinds = append(kinds, s.runner.Kinds()...)
		backend.HandleTurns(s.runner.Serve)
	}
	s.scheduler = scheduler.New(scheduler.Config{Store: s.cfg.Keys, Queue: s.cfg.Queue, Kinds: kinds, Log: s.cfg.Log})
}

// Loops returns what has to run side by side until the node stops.
func (s *Service) Loops() []func(context.Context) {
	return []func(context.Context){s.scheduler.Run, s.hub.Run, s.cfg.History.Run}
}

// Metrics returns the collectors of the service.
func (s *Service) Metrics() []prometheus.Collector {
	return []prometheus.Collector{
		s.metrics,
		keymetrics.Listeners{Client: s.listeners},
		keymetrics.Turns{Scheduler: s.scheduler, Runner: s.runner},
		keymetrics.Indexes{Store: s.cfg.Indexes},
	}
}

// Phases measures the stages of the turns that this node runs.
func (s *Service) Phases() *keymetrics.Metrics { return s.metrics }

// Turns takes the turns of the requests that enter through this node.
func (s *Service) Turns() durablekeys.TurnTaker { return s.client }

// Listeners opens the listeners whose connections this node holds.
func (s *Service) Listeners() durablekeys.ListenerOpener { return s.listeners }

// Caller reaches the leaders of keys, for this node's predecessor.
func (s *Service) Caller() turns.Caller { return s.cfg.Turns }

// Repairer changes keys for operators.
func (s *Service) Repairer() durablekeys.Repairer {
	releaser := turns.Releaser{Cluster: s.cfg.Cluster, Caller: s.cfg.Turns}
	return s.metrics.CountRepairs(repair.Repairer{Cluster: s.cfg.Cluster, Store: s.cfg.Repairs, Releaser: releaser})
}

// Scheduler returns what [Service.Schedule] has made to order the work.
func (s *Service) Scheduler() *scheduler.Scheduler { return s.scheduler }

// Demand returns, by group, the keys whose work waits for a slot at their owners.
func (s *Service) Demand() map[string]int {
	byGroup := map[string]int{}
	for topic, r := range s.scheduler.Reports() {
		byGroup[topic.Group] += r.Demand
	}
	return byGroup
}

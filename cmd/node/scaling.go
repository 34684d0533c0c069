package node

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/oklog/ulid/v2"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/monitoring/nodereport"
	"github.com/pacelinehq/paceline/routing/sampler"
	"github.com/pacelinehq/paceline/routing/session"
	"github.com/pacelinehq/paceline/scaling"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/cron"
	"github.com/pacelinehq/paceline/scaling/pool/poolplan"
	"github.com/pacelinehq/paceline/sharding"
)

// newSampler makes what collects this node's samples for the autoscaler.
func (n *Node) newSampler() error {
	cfg := sampler.Config{
		Node: n.cfg.Name, State: n.cluster.State, Interval: n.cfg.EvaluationInterval,
		Proxy: n.proxy, HasShared: n.row.Traffic != "", ServesHTTPS: n.cfg.ServesHTTPS(), Log: n.log,
	}
	if n.keys != nil {
		cfg.Scheduled = n.keys.Demand
	}
	n.sampler = sampler.New(cfg)
	n.remote.samples.Serve(n.sampler.Since)

	if n.proxy != nil {
		n.components.add(component{
			name: "sampler", on: hooks{serve: n.loops.start(n.sampler.Run)},
			api: func(c *httpapi.Config) { c.Metrics = n.sampler },
		})
	}
	return nil
}

// PushMetrics takes samples as the API does; for the simulation.
func (n *Node) PushMetrics(ctx context.Context, group string, samples []client.MetricSample) error {
	return n.sampler.PushMetrics(ctx, group, samples)
}

// newAgent makes what runs this node's instances, and the leader's loops that plan them.
func (n *Node) newAgent() error {
	view := n.view()
	cfg := agent.Config{
		Node: n.cfg.Name, Incarnation: n.row.Incarnation, Cluster: view, Drivers: n.drivers, StrongState: n.cluster.StrongState,
		SecretsDir: filepath.Join(n.cfg.DataDir, "launch-secrets"), Secrets: n.cluster, Volumes: n.volumes, KeysPort: n.cfg.KeysPort,
		Proxies: n.remote.inFlight, Activity: n.env.Activity, InternalPorts: n.env.InternalPorts,
		Metrics: n.sampler.Measured, SampleEvery: n.sampler.Every(), Logger: n.log, Registerer: n.reg,
		IsPublic:   !*n.row.PrivateInstances,
		SeemsAlive: func(node string) bool { return seemsAlive(n.cluster.State(), n.cluster.Status().Members, node) },
	}
	if cfg.Activity == nil {
		cfg.Activity = n.remote.activity.Of
	}
	if n.internal != nil {
		cfg.InternalPorts = n.internal
	}
	if n.artifacts != nil {
		cfg.Artifacts = n.artifacts
	}
	n.agent = agent.New(cfg)
	n.remote.witness = remote.NewWitness(n.cfg.Name, n.cluster, n.agent, n.remote.sessions, n.cfg.InstanceHost)

	run := func(ctx context.Context) {
		if err := n.agent.Run(ctx); err != nil && ctx.Err() == nil {
			n.failed.report(fmt.Errorf("the agent stopped: %w", err))
		}
	}
	n.components.add(component{name: "agent", on: hooks{serve: n.loops.start(run)}})
	return n.newLeaderLoops(view)
}

// newLeaderLoops registers the leader's tasks for instances, shards and sessions.
func (n *Node) newLeaderLoops(view Cluster) error {
	metrics, err := scaling.NewMetrics(n.reg)
	if err != nil {
		return err
	}
	querier, err := newQuerier(n.cfg.Prometheus)
	if err != nil {
		return err
	}

	witness := n.witness()
	nodes := liveness{view, n.cluster}
	autoscaler := scaling.NewAutoscaler(scaling.AutoscalerConfig{
		Interval: n.cfg.EvaluationInterval, Querier: querier, Forecaster: n.newHistory(), ShardLoads: n.remote.shardLoads, Log: n.log, Metrics: metrics,
	}, view, n.remote.samples)
	watcher := scaling.NewNodeWatcher(scaling.NodeWatcherConfig{Witness: witness, Log: n.log, Metrics: metrics}, view, nodes)
	reconciler := scaling.NewReconciler(scaling.ReconcilerConfig{
		NewID: func() string { return ulid.Make().String() }, InFlight: autoscaler.InFlight, Witness: witness, Proxies: n.remote.tallies, Log: n.log, Metrics: metrics,
		Problems: func(ctx context.Context) (map[string][]scaling.Problem, map[string][]string) {
			result := n.Diagnose(ctx)
			return nodereport.ProblemsOfVersions(result), result.SlowInstances
		},
		ExpectsNode: func(s *fsm.State, group string) bool {
			_, willGrow := poolplan.Outlook(s, group, n.cluster.Now())
			return willGrow
		},
	}, view, nodes)
	n.remote.suspects = remote.NewSuspects(n.cfg.Name, n.cluster, reconciler)

	n.cluster.WhileLeader("reconciler", reconciler.Run)
	n.cluster.WhileLeader("node watcher", watcher.Run)
	n.cluster.WhileLeader("launch watcher", scaling.NewLaunchWatcher(view, n.log).Run)
	n.cluster.WhileLeader("autoscaler", autoscaler.Run)

	shards := sharding.NewCoordinator(n.cluster, n.log)
	shards.RevokeFromHungOwners(witness)
	shards.PlaceByLoad(n.remote.shardLoads)
	if n.store != nil {
		shards.LimitByMemory(n.store)
		n.cluster.WhileLeader("shard leaders", shards.ReplaceLostLeaders(n.store, n.cluster))
		n.cluster.WhileLeader("reshards", n.store.RunReshards)
	}
	n.cluster.WhileLeader("shard coordinator", shards.Run)
	n.cluster.WhileLeader("session keeper", session.NewKeeper(n.cluster, n.log).Run)
	return nil
}

// witness returns what checks the instances of other nodes.
func (n *Node) witness() scaling.Witness {
	if n.env.Witness != nil {
		return n.env.Witness
	}
	return n.remote.witness
}

// newCron registers the leader's task that starts scheduled runs.
func (n *Node) newCron() error {
	loop := &cron.Loop{Cluster: n.view(), ClockAhead: n.cluster.ClockAhead, Log: n.log}
	n.cluster.WhileLeader("cron", loop.Run)
	return nil
}

package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"
)

// fleetPhase is one step of the fleet benchmark.
type fleetPhase struct {
	name           string
	measure        func(*fleetRun, context.Context) error
	always         bool // the other phases need what it leaves
	profilesItself bool
}

// fleetPhases run in this order on one fleet, and leave their groups running.
var fleetPhases = []fleetPhase{
	{name: "joins", measure: (*fleetRun).measureJoins, always: true},
	{name: "keyspace", measure: (*fleetRun).measureKeyspace, always: true},
	{name: "idle", measure: (*fleetRun).measureIdle, profilesItself: true},
	{name: "rollout", measure: (*fleetRun).measureRollout},
	{name: "leader", measure: (*fleetRun).measureLeaderLoss, profilesItself: true},
	{name: "zone", measure: (*fleetRun).measureZoneLoss},
}

const (
	idleGroup    = "idle"
	rolloutGroup = "rollout"
)

// measureJoins starts all other nodes at once, with one invitation.
func (f *fleetRun) measureJoins(ctx context.Context) error {
	a := f.agents
	var invitation struct{ Join string }
	if err := f.write(ctx, http.MethodPost, "/v1/invitations", map[string]int{"uses": invitationUses}, &invitation); err != nil {
		return err
	}

	begin := time.Now()
	for _, n := range a.nodes[1:] {
		n.args = append(n.args, "--join", invitation.Join)
		if err := n.launch(); err != nil {
			return err
		}
	}

	// Only the first node that has not been ready is asked, so that polling costs the same at every size.
	waiting := a.nodes
	readyErr := f.timed(ctx, rowReady, begin, quickPoll, func(ctx context.Context) error {
		for len(waiting) > 0 {
			if err := a.ready(ctx, waiting[0]); err != nil {
				return err
			}
			waiting = waiting[1:]
		}
		return f.nodesReady(ctx)
	})
	votersErr := f.timed(ctx, "all voters promoted", begin, quickPoll, f.votersHealthy)

	f.record("nice value of the voters, worst", "", worstNice(a.nodes[:a.voters]))
	if others := a.nodes[a.voters:]; len(others) > 0 {
		f.record("nice value of the non-voters, worst", "", worstNice(others))
	}
	return errors.Join(readyErr, votersErr)
}

func worstNice(list []*agent) float64 {
	var values []float64
	for _, n := range list {
		values = append(values, float64(niceOf(n.pid())))
	}
	return worst.of(values)
}

// nodesReady succeeds if the cluster's state has every node as ready.
func (f *fleetRun) nodesReady(ctx context.Context) error {
	var list struct{ Items []struct{ State string } }
	if err := f.agents.call(ctx, http.MethodGet, "/v1/nodes?limit=1000", nil, &list); err != nil {
		return err
	}

	ready := 0
	for _, n := range list.Items {
		if n.State == "ready" {
			ready++
		}
	}
	if ready < len(f.agents.nodes) {
		return fmt.Errorf("%d of %d nodes are ready", ready, len(f.agents.nodes))
	}
	return nil
}

// votersHealthy succeeds if the leader has all its voters.
func (f *fleetRun) votersHealthy(ctx context.Context) error {
	v, err := f.agents.view(ctx)
	if err == nil && v.Quorum.Healthy < f.agents.voters {
		return fmt.Errorf("%d of %d voters are healthy", v.Quorum.Healthy, f.agents.voters)
	}
	return err
}

// measureKeyspace creates the keyspace, and writes its keys.
func (f *fleetRun) measureKeyspace(ctx context.Context) error {
	begin := time.Now()
	if err := f.write(ctx, http.MethodPut, clusterKeys, map[string]int{"replicas": fleetReplicas}, nil); err != nil {
		return err
	}
	placeErr := f.timed(ctx, "all shards placed", begin, slowPoll, f.shardsSettled(nil))

	keys := newKeyset(f.keys)
	writeErr := f.timed(ctx, fmt.Sprintf("%d keys written", f.keys), time.Now(), slowPoll, func(ctx context.Context) error {
		c := f.agents.observer().plain(writeDeadline)
		defer func() { _ = c.Close() }()
		return keys.write(ctx, c, f.keys)
	})
	if writeErr == nil {
		f.keyset = keys
	}
	return errors.Join(placeErr, writeErr)
}

// shardsSettled returns a check that every shard has its replicas where they should be, and none on a lost node.
func (f *fleetRun) shardsSettled(lost []*agent) func(context.Context) error {
	return func(ctx context.Context) error {
		var st keyspaceStatus
		if err := f.agents.call(ctx, http.MethodGet, clusterKeys+"/status", nil, &st); err != nil {
			return err
		}

		stranded := 0
		for _, n := range st.Nodes {
			if slices.ContainsFunc(lost, func(l *agent) bool { return l.name == n.Node }) {
				stranded += n.Replicas
			}
		}
		if stranded > 0 {
			return fmt.Errorf("%d replicas are on lost nodes", stranded)
		}
		if st.Settled < st.Shards {
			return fmt.Errorf("%d of %d shards are in place", st.Settled, st.Shards)
		}
		return nil
	}
}

// deploy gives a group a template whose program sleeps. Each release is another version; the one made is returned.
func (f *fleetRun) deploy(ctx context.Context, name string, release int, group map[string]any) (int, error) {
	template := map[string]any{"driver": "process", "command": f.program, "args": []string{strconv.Itoa(sleepSeconds + release)}}
	var stored struct{ Version int }
	if err := f.write(ctx, http.MethodPut, "/v1/templates/"+name, template, &stored); err != nil {
		return 0, err
	}

	group["template"] = name
	group["version"] = stored.Version
	return stored.Version, f.write(ctx, http.MethodPut, "/v1/groups/"+name, group, nil)
}

func (f *fleetRun) deployRollout(ctx context.Context, release int) (int, error) {
	return f.deploy(ctx, rolloutGroup, release, map[string]any{"minSize": 0, "maxSize": f.instances, "desired": f.instances})
}

// groupStatus is what is read of a group's status.
type groupStatus struct {
	Version, Healthy int
	Converged        bool
	Explanation      string
}

// converged returns a check that a group has exactly so many healthy instances, all of one version.
func (f *fleetRun) converged(group string, version, instances int) func(context.Context) error {
	return func(ctx context.Context) error {
		var st groupStatus
		if err := f.agents.call(ctx, http.MethodGet, "/v1/groups/"+group+"/status", nil, &st); err != nil {
			return err
		}
		if !st.Converged || st.Version != version || st.Healthy != instances {
			return fmt.Errorf("version %d, %d healthy: %s", st.Version, st.Healthy, st.Explanation)
		}
		return nil
	}
}

// measureRollout starts many instances, and replaces them with the default surge and bake time.
func (f *fleetRun) measureRollout(ctx context.Context) error {
	var errs []error
	for release, verb := range []string{"started", "replaced"} {
		begin := time.Now()
		version, err := f.deployRollout(ctx, release)
		if err != nil {
			return errors.Join(append(errs, err)...)
		}

		row := fmt.Sprintf("%d instances %s", f.instances, verb)
		errs = append(errs, f.timed(ctx, row, begin, slowPoll, f.converged(rolloutGroup, version, f.instances)))
	}
	return errors.Join(errs...)
}

// measureIdle runs one instance on each node, and measures the agents while nobody asks them anything.
func (f *fleetRun) measureIdle(ctx context.Context) error {
	begin := time.Now()
	version, err := f.deploy(ctx, idleGroup, 0, map[string]any{"everyNode": true})
	if err != nil {
		return err
	}
	startErr := f.timed(ctx, "one instance on each node", begin, slowPoll, f.converged(idleGroup, version, len(f.agents.nodes)))

	settle := min(f.idle, idleSettle)
	f.log("%s: settling for %s, then measuring for %s", f.section, settle, f.idle)
	if err := pause(ctx, settle); err != nil {
		return err
	}
	idleErr := f.measureIdleWindow(ctx)

	if f.profiles != "" { // afterwards, because profiling costs about as much as is measured here
		stop := f.startProfiles(ctx, "idle", f.agents.leaderAndFollower())
		_ = pause(ctx, settle) // the caller sees the end of ctx
		stop()
	}
	return errors.Join(startErr, idleErr)
}

func (f *fleetRun) measureIdleWindow(ctx context.Context) error {
	first, err := f.view(ctx)
	if err != nil {
		return err
	}
	before := f.agents.usage()

	begin := time.Now()
	for left := f.idle; left > 0; left = f.idle - time.Since(begin) {
		f.log("%s: %s left", f.section, left.Round(time.Second))
		if err := pause(ctx, min(left, time.Minute)); err != nil {
			return err
		}
	}
	after := f.agents.usage()
	window := time.Since(begin)

	last, err := f.view(ctx)
	if err != nil {
		return err
	}
	if last.Term != first.Term {
		f.report.note("%s: there were elections in the window; the leader's figures are those of the last one, %s", f.section, last.Leader)
	}

	f.record("Raft entries", "1/s", float64(last.Index-first.Index)/window.Seconds())
	return f.recordIdle(before, after, window)
}

// agentUsage is what an agent has used so far.
type agentUsage struct {
	cpu    time.Duration
	rssMiB float64
}

// usage reads the agents that run, by pid. Instances and log writers are not included.
func (a *agents) usage() map[int]agentUsage {
	all := map[int]agentUsage{}
	for _, n := range a.nodes {
		if !n.Running() {
			continue
		}

		cpu, cpuErr := cpuTime([]int{n.pid()})
		rss, rssErr := n.rssMiB()
		if cpuErr == nil && rssErr == nil {
			all[n.pid()] = agentUsage{cpu, rss}
		}
	}
	return all
}

// recordIdle records the cost of the agents that have run through the whole window.
func (f *fleetRun) recordIdle(before, after map[int]agentUsage, window time.Duration) error {
	const percent = "% of a core"
	var leaderCPU float64
	var cpu, rss []float64
	for pid, to := range after {
		from, ok := before[pid]
		if !ok {
			continue
		}

		share := 100 * (to.cpu - from.cpu).Seconds() / window.Seconds()
		if pid == f.agents.leader.pid() {
			leaderCPU = share
			continue
		}
		cpu = append(cpu, share)
		rss = append(rss, to.rssMiB)
	}
	if leaderCPU == 0 || len(cpu) == 0 {
		return errors.New("the leader, or every follower, has not run through the window")
	}

	size := len(f.agents.nodes)
	perNode := leaderCPU / float64(size)
	f.record(rowLeaderCPU, percent, leaderCPU)
	f.record("CPU of the leader a node", percent, perNode)
	if smaller := f.report.leaderCostPerNode; smaller > 0 {
		f.record(rowGrowth, "", perNode/smaller)
	}
	f.report.leaderCostPerNode = perNode

	f.record(rowFollowerCPU, percent, median.of(cpu))
	f.record(rowFollowerCPUMax, percent, worst.of(cpu))
	f.record("CPU of all agents", percent, leaderCPU+sum.of(cpu))
	f.record("RSS of the leader", "MiB", after[f.agents.leader.pid()].rssMiB)
	f.record("RSS of a follower, median", "MiB", median.of(rss))
	f.record("RSS of a follower, worst", "MiB", worst.of(rss))

	if measured := len(cpu) + 1; measured < size {
		return fmt.Errorf("only %d of %d agents have run through the window", measured, size)
	}
	return nil
}

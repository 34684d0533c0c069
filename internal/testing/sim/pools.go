package sim

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
)

// The pool and its load. An instance takes one core, which is all that a machine installed by hand has.
const (
	poolName        = "workers"
	poolRate        = 4
	poolPeak        = 6 // nodes that the highest load needs
	poolCores       = 2
	poolRemoveAfter = 6 * time.Second
	poolJoinTimeout = 20 * time.Second
	poolGroup       = "work"
	poolFounders    = 3
	// poolSettleTime covers the time for which a failed machine counts against max, and the back-off after it.
	poolSettleTime = 12 * time.Minute
	// blackoutTime is longer than the grace period of unknown machines and the delay of the cluster key's renewal.
	blackoutTime = 70 * time.Minute
)

// PoolOptions configures a run of [RunPools].
type PoolOptions struct {
	Seed uint64
	// Load is how long the load swings and faults are active.
	Load time.Duration
	// Max is the pool's maximum, at least 2. Machines that have failed count against it for minutes.
	Max int
	// Replicas is the keyspace's number of replicas. With 3, the provider also loses running machines.
	Replicas int
	// Voters lets the pool's nodes vote.
	Voters bool
	// Calm leaves out all faults.
	Calm bool
	// Bug is one of [PoolBugs], or none.
	Bug     Bug
	Verbose func(line string)
}

// poolRun is a cluster of four machines that were installed by hand, and a pool whose machines come from a [cloud].
type poolRun struct {
	w       *World
	opt     PoolOptions
	cloud   *cloud
	faults  *poolFaults
	ledger  *keyLedger
	checks  *poolChecks
	counter *poolCounter
}

// RunPools simulates a cluster with a node pool, like [Run]. The load swings under faults, then all machines are off for
// more than an hour. After that the pool has to grow to a given size, and to shrink to nothing.
func RunPools(o PoolOptions) *Report {
	w := newWorld(Options{Seed: o.Seed, Nodes: poolFounders, NonVoters: 1, Load: o.Load, Bug: o.Bug, Verbose: o.Verbose})
	defer os.RemoveAll(w.dir) //nolint:errcheck // it is a temporary one
	ctx, cancel := context.WithCancel(context.Background())

	p := &poolRun{w: w, opt: o, counter: &poolCounter{counts: PoolStats{}}}
	p.checks = &poolChecks{w: w, counter: p.counter}
	p.ledger = &keyLedger{w: w}
	p.cloud = newCloud(ctx, p)
	p.faults = newPoolFaults(ctx, p)
	w.customize = p.customize
	w.checker.invariants.declared[poolGroup] = declaredPoolGroup()
	w.checker.invariants.checkPools = p.checks.checkChange
	for k := range w.opt.Nodes + w.opt.NonVoters {
		w.addMachine(k >= w.opt.Nodes)
	}

	var checking sync.WaitGroup
	checking.Go(func() { w.checker.run(ctx) })
	if err := p.run(ctx); err != nil {
		w.violate("liveness", "%v", err)
	}

	cancel()
	checking.Wait()
	p.cloud.activity.Wait()
	report := w.finish(nil)
	report.Stats.Pools = p.counter.counts
	return report
}

func (p *poolRun) run(ctx context.Context) error {
	if err := p.setUp(ctx); err != nil {
		return fmt.Errorf("the cluster could not be set up: %w", err)
	}
	p.runLoad(ctx)
	p.ledger.verify(ctx)
	if p.w.hasViolations() {
		return nil
	}
	p.faults.blackOut(ctx)

	defer p.cloud.checkNothingLeft()
	for _, nodes := range []int{2, 0} {
		if err := p.settleAt(ctx, nodes); err != nil {
			return err
		}
	}
	p.counter.add(KeysVerified, p.ledger.verify(ctx))
	p.w.checker.verifyAll()
	return nil
}

// customize gives the provider to the machines that were installed by hand, and its request to each of the others.
func (p *poolRun) customize(m *machine, cfg *config.Config, env *node.Environment) {
	_, epoch := m.process()
	env.AuditDir = ""
	env.Wrap = func(c node.Cluster) node.Cluster {
		return &steppedLeader{Cluster: p.plantInLeader(c), faults: p.faults, m: m}
	}

	cfg.CPU = 1
	if vm := p.cloud.find(m.name); vm != nil {
		vm.configure(cfg)
		return
	}
	cfg.Pools.Provider = p.plantInProvider(&cloudClient{cloud: p.cloud, m: m, epoch: epoch})
}

// declaredPool returns the pool as its admin has declared it.
func (p *poolRun) declaredPool() fsm.NodePool {
	return fsm.NodePool{
		Name: poolName, Provider: fsm.PoolProviderCommand, Max: p.opt.Max, Rate: poolRate, Voters: p.opt.Voters,
		Resources: fsm.Resources{CPU: poolCores, MemoryMiB: 4096}, Zones: []string{"z0", "z1", "z2"},
		RemoveAfter: fsm.Duration(poolRemoveAfter), JoinTimeout: fsm.Duration(poolJoinTimeout),
	}
}

// declaredPoolGroup returns the group whose size is the pool's load.
func declaredPoolGroup() fsm.Group {
	return fsm.Group{Name: poolGroup, Template: appTemplate, MaxSize: 100, Desired: 1}
}

func (p *poolRun) setUp(ctx context.Context) error {
	w := p.w
	w.netFaults.apply()
	w.startAll(ctx)
	ctx, cancel := context.WithTimeout(ctx, setupTime)
	defer cancel()
	if err := w.awaitNewestLevel(ctx); err != nil {
		return err
	}

	template := autoTemplates()[0]
	template.Resources = fsm.Resources{CPU: 1, MemoryMiB: 64}
	for _, c := range []fsm.Command{
		fsm.PutTemplate{Template: template},
		fsm.PutGroup{Group: declaredPoolGroup()},
		fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: keyspace, Shards: keyspaceShards, Replicas: p.opt.Replicas}},
		fsm.PutNodePool{Pool: p.declaredPool()},
	} {
		if err := w.proposeUntilApplied(ctx, "setup-"+c.Name(), c); err != nil {
			return fmt.Errorf("%s: %w", c.Name(), err)
		}
	}

	p.cloud.addUnknownMachines(w.committedState())
	return nil
}

func (p *poolRun) runLoad(ctx context.Context) {
	load, cancel := context.WithTimeout(ctx, p.opt.Load)
	defer cancel()

	var wg sync.WaitGroup
	wg.Go(func() { p.swingLoad(load) })
	wg.Go(func() { p.ledger.write(load) })
	if !p.opt.Calm {
		wg.Go(func() { p.faults.run(load) })
	}
	wg.Wait()
}

// swingLoad alternates between peaks of random height and troughs that need one of the pool's nodes, or none.
// Every second trough lasts about as long as the removal delay, so that the load returns as a drain begins.
func (p *poolRun) swingLoad(ctx context.Context) {
	rng := p.w.newRand(4000)
	for swing := 0; ctx.Err() == nil; swing++ {
		peak, trough := between(rng, 10*time.Second, 30*time.Second), between(rng, 20*time.Second, 40*time.Second)
		if swing%2 == 1 {
			peak, trough = poolRemoveAfter, between(rng, poolRemoveAfter, poolRemoveAfter+2*time.Second)
		}

		nodes := poolPeak
		if swing > 0 {
			nodes = 1 + rng.IntN(nodes)
		}
		_ = p.demand(ctx, nodes) // the next swing tries again
		_ = pause(ctx, peak)
		_ = p.demand(ctx, rng.IntN(2))
		_ = pause(ctx, trough)
	}
}

// demand sets the group's size to what fills the machines installed by hand, and a number of the pool's nodes.
func (p *poolRun) demand(ctx context.Context, nodes int) error {
	size := p.w.opt.Nodes + p.w.opt.NonVoters + nodes*poolCores
	request := fmt.Sprintf("demand-%d-%d", nodes, time.Since(p.w.began))
	p.w.log.add("load", fmt.Sprintf("%d instances, for %d pool nodes", size, nodes))
	return p.w.proposeUntilApplied(ctx, request, fsm.SetDesired{Group: poolGroup, To: size})
}

// settleAt waits until the pool has exactly the nodes that a steady load needs.
func (p *poolRun) settleAt(ctx context.Context, nodes int) error {
	ctx, cancel := context.WithTimeout(ctx, poolSettleTime)
	defer cancel()
	if err := p.demand(ctx, nodes); err != nil {
		return fmt.Errorf("the group could not be resized: %w", err)
	}

	var why []string
	for pause(ctx, time.Second) == nil {
		why = p.notSettled(nodes)
		if len(why) == 0 {
			return nil
		}
	}
	return fmt.Errorf("the pool has not settled at %d nodes within %s: %s", nodes, poolSettleTime, strings.Join(why, "; "))
}

// notSettled returns the reasons why the cluster is not at rest with a number of the pool's nodes.
func (p *poolRun) notSettled(nodes int) (why []string) {
	say := func(format string, args ...any) { why = append(why, fmt.Sprintf(format, args...)) }
	w := p.w
	remaining := w.remaining()
	status, s := agreedState(remaining, say)
	if status == nil || len(why) > 0 {
		return append(why, "not all nodes agree")
	}

	joined := 0
	for id, m := range s.PoolMachines.All() {
		switch {
		case m.State == fsm.PoolMachineJoined:
			joined++
		case m.State != fsm.PoolMachineDeleted && nodes == 0:
			say("%s is %s: %s %s", id, m.State, m.Reason, m.Error)
		}
	}
	if joined != nodes {
		pool, _ := s.NodePools.Get(poolName)
		say("%d machines have joined, and the pool waits for %q", joined, pool.Status.Waiting)
	}
	if g, _ := s.Groups.Get(poolGroup); countHealthy(s, poolGroup) != g.Desired {
		say("%d of %d instances are healthy", countHealthy(s, poolGroup), g.Desired)
	}
	if owed := s.KeyRenewalOwedSince(); !owed.IsZero() && time.Since(owed) > blackoutTime {
		say("the cluster key has not been renewed since a node with it was removed at %s", owed.Sub(w.began))
	}
	if left := p.cloud.owned(); len(left) > nodes && nodes == 0 {
		say("the provider still has %v", left)
	}

	w.notConvergedMembers(status, remaining, say)
	w.notConvergedDrivers(s, say)
	w.notConvergedShards(s, say)
	return why
}

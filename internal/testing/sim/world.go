package sim

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/internal/testing/sim/simnet"
)

// Limits of one run.
const (
	maxLogLines   = 20_000           // kept of what the nodes log and the faults do
	maxViolations = 20               // further ones are counted only
	maxMachines   = 9                // that one run may have
	setupTime     = 20 * time.Second // for a first leader and the first rows
	opTimeout     = 4 * time.Second  // a client gives up one attempt
	checkEvery    = 50 * time.Millisecond
)

// NoClients, as [Options.Clients], leaves out the clients that read and write registers.
const NoClients = -1

// Options configures one run. The zero value of a field means its default.
type Options struct {
	// Seed is what faults, load and network are drawn from.
	Seed uint64
	// Nodes found the cluster; NonVoters join it. By default the seed chooses 3
	// or 5 nodes, and sometimes a non-voter.
	Nodes, NonVoters int
	// Load is how long clients and faults are active; 60 s by default.
	Load time.Duration
	// ConvergeWithin is how long the cluster may take to converge after the load;
	// 3 min by default, because new versions of templates have to prove
	// themselves.
	ConvergeWithin time.Duration
	// Clients is the number of concurrent clients, or [NoClients]; 6 by default.
	Clients int
	// Keyspace adds a keyspace, with clients that read and write its keys, also in Redis transactions.
	Keyspace bool
	// Migrations gives every new version a runFirst.
	Migrations bool
	// Stages gives rollouts canary steps and blue/green switches.
	Stages bool
	// RacingStops lets a user stop instances between the plans of a rollout and their proposals.
	RacingStops bool
	// Leaks lets new versions run out of memory while they are watched.
	Leaks bool
	// Crons adds scheduled runs, and faults at the moments when they are due. Their failures are problems in
	// status, so it does not go with an Outage.
	Crons bool
	// Volumes adds a group with a volume, a user who deploys and moves it, and faults of its nodes.
	// It does not go with an Outage either.
	Volumes bool
	// Sets adds a set of three members, and a user who deploys, drains and moves them. It does not go with an Outage.
	Sets bool
	// Durable adds a group with durable keys and alarms, whose owners are moved and frozen while both its keyspaces are resharded.
	Durable bool
	// Turns adds that group with a program that has turns, in the place of Durable. Its keys also send each other messages.
	Turns bool
	// Batches, with Turns, lets the program get the turns of a round in one request.
	Batches bool
	// Failover, with Durable, replaces its load by one fault of an owner's machine. Only Kind and OnLeader count.
	Failover Fault
	// Faults are the kinds of fault to draw from; all by default. An empty list
	// that is not nil means none.
	Faults []FaultKind
	// Outage is one of [Outages], or empty. It is a long fault after the load, during and after
	// which status is checked.
	Outage FaultKind
	// Repair, unless zero, is a long fault after the load. It needs three nodes and a Keyspace.
	Repair Repair
	// PowerCut, unless empty, cuts the power of all machines after the load, and does this to the store of one. It has a
	// keyspace of its own, so it does not go with Keyspace.
	PowerCut Damage
	// MultiDisk is like PowerCut, for a multi-writer keyspace on three nodes, of which another one is away for a time.
	MultiDisk Damage
	// EveryValue has the stores leave every value in their logs. Without it, half of the seeds do that.
	EveryValue bool
	// BadDisks adds a keyspace with large values, and ends the load with a power cut that does this to the store of one machine.
	// It implies EveryValue, is needed for [ValueFaults], and does not go with Keyspace, whose multi-writer keys may be on one disk.
	BadDisks Damage
	// Bug is the planted bug, to prove that the checks find it.
	Bug Bug
	// Verbose is called with each line of the run's log, if it is not nil.
	Verbose func(line string)
}

func (o Options) withDefaults() Options {
	rng := rand.New(rand.NewPCG(o.Seed, 0x6f7074))
	nodes, extra := 3+2*rng.IntN(2), 0
	if rng.IntN(4) == 0 {
		extra = 1
	}
	if o.Nodes == 0 {
		o.Nodes, o.NonVoters = nodes, extra
	}
	o.Load = cmp.Or(o.Load, 60*time.Second)
	o.ConvergeWithin = cmp.Or(o.ConvergeWithin, 3*time.Minute)
	o.Clients = cmp.Or(o.Clients, 6)
	if o.Faults == nil {
		o.Faults = FaultKinds()
	}
	return o
}

// World is one simulated cluster with its network, machines, clients and checks.
type World struct {
	removalPending atomic.Bool               // a removal has begun whose outcome is not known
	launchesFail   atomic.Bool               // instances of steadyGroup cannot start
	linkFault      atomic.Pointer[linkFault] // that of the Repair, once it has begun
	isWallRising   atomic.Bool               // nodes are being restarted beside a wall, and a minority may lack service
	opt            Options
	net            *simnet.Network
	machines       []*machine
	log            *runLog
	checker        *checker
	launches       *launches
	programs       programs
	migrations     *migrations
	crons          *cronLedger
	volumes        *volumeLedger
	database       *database
	service        *durableService // nil without [Options.Durable] and [Options.Turns]
	durable        *durableLoad    // nil without the first
	turns          *turnLoad       // nil without the second
	badDisks       *badDisks       // nil without [Options.BadDisks]
	history        *history
	netFaults      *netFaults
	stats          Stats
	registers      registers
	keys           keyChoice
	pairs          pairHistory
	clusterKey     peer.Secret // of the founders
	multiHistory   multiHistory
	began          time.Time
	dir            string // has the nodes' audit trails
	// customize changes how a node process is set up; it may be nil.
	customize func(*machine, *config.Config, *node.Environment)
	// supervisors are the goroutines that restart processes.
	supervisors sync.WaitGroup

	mu         sync.Mutex
	violations []string
	suppressed int
}

// Run simulates one cluster and returns the outcome. Call it inside a
// testing/synctest bubble. All goroutines of the nodes have ended when it
// returns.
func Run(o Options) *Report {
	o = o.withDefaults()
	w := newWorld(o)
	defer os.RemoveAll(w.dir) //nolint:errcheck // it is a temporary one
	schedule := w.drawSchedule()
	for k := range o.Nodes + o.NonVoters {
		w.addMachine(k >= o.Nodes)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { w.checker.run(ctx) })
	if w.startCluster(ctx) {
		if o.Migrations {
			wg.Go(func() { w.attendMigrations(ctx) })
		}
		if o.Stages {
			wg.Go(func() { w.promoteCanaries(ctx) })
		}
		if o.Leaks {
			wg.Go(func() { w.leakMemory(ctx) })
		}
		w.runLoad(ctx, schedule)
		if o.BadDisks != "" {
			w.badDisks.cutPower(ctx)
		}
		if o.Failover.Kind != "" {
			w.durable.measureFailover(ctx)
		}
		if o.Outage != "" {
			w.runOutage(ctx)
		}
		if o.Repair != (Repair{}) {
			w.runRepair(ctx)
		}
		if o.PowerCut != "" {
			w.runPowerCut(ctx)
		}
		if o.MultiDisk != "" {
			w.runMultiDisks(ctx)
		}

		healedAt := time.Now()
		hasConverged := w.converge(ctx)
		if hasConverged && o.Crons {
			w.checkCrons(ctx)
		}
		if hasConverged && o.Durable {
			w.durable.finish(ctx)
		}
		if hasConverged && o.Turns {
			w.turns.finish(ctx)
		}
		if hasConverged && o.BadDisks != "" {
			w.badDisks.finish(ctx)
		}
		if hasConverged && o.Outage != "" {
			w.checkStatusClears(ctx, healedAt)
		}
	}
	if o.Turns {
		w.turns.requests.Wait() // the operator's may outlast a cluster that does not converge
	}
	cancel()
	wg.Wait()
	return w.finish(schedule)
}

// newWorld returns a world without machines. The caller removes its directory.
func newWorld(o Options) *World {
	w := &World{opt: o, net: simnet.NewNetwork(o.Seed), clusterKey: peer.NewSecret(), began: time.Now()}
	w.log = &runLog{began: w.began, verbose: o.Verbose}
	w.launches, w.migrations = newLaunches(w), newMigrations()
	w.programs.byID = map[string]program{}
	w.crons = newCronLedger()
	w.volumes = &volumeLedger{launches: map[string]volumeLaunch{}}
	w.database = &database{startedAt: map[string]time.Time{}, cutAt: map[string]time.Time{}}
	w.history = &history{began: w.began}
	w.checker = newChecker(w)
	w.netFaults = newNetFaults(w)
	switch {
	case o.Durable:
		w.service = &durableService{w: w}
		w.durable = newDurableLoad(w)
	case o.Turns:
		w.service = &durableService{w: w}
		w.turns = newTurnLoad(w)
	}
	if o.BadDisks != "" {
		w.badDisks = newBadDisks(w)
	}
	var err error
	if w.dir, err = os.MkdirTemp("", "paceline-sim-"); err != nil {
		w.violate("simulation", "no directory can be made: %v", err)
	}
	return w
}

// finish ends all nodes, makes the last checks, and returns the outcome.
func (w *World) finish(schedule []Fault) *Report {
	w.stopAll()
	w.supervisors.Wait()
	w.stopVolumeUsers()
	if w.service != nil {
		w.service.requests.Wait()
	}
	w.checker.checkRemaining()
	w.checkLeaks()
	return w.report(schedule)
}

// startCluster starts all machines and writes the first rows. It reports whether
// that worked.
func (w *World) startCluster(ctx context.Context) bool {
	w.startAll(ctx)
	ctx, cancel := context.WithTimeout(ctx, setupTime)
	defer cancel()
	if err := w.createGroups(ctx); err != nil {
		w.violate("liveness", "the cluster could not be set up: %v", err)
		return false
	}
	if w.opt.Outage != "" {
		if err := w.createSteadyGroup(ctx); err != nil {
			w.violate("liveness", "the steady group could not be created: %v", err)
			return false
		}
	}
	if w.opt.Crons {
		if err := w.createCrons(ctx); err != nil {
			w.violate("liveness", "the crons could not be created: %v", err)
			return false
		}
	}
	if w.opt.Keyspace {
		if err := w.createKeyspace(ctx); err != nil {
			w.violate("liveness", "the keyspace could not be created: %v", err)
			return false
		}
		if err := w.createMulti(ctx); err != nil {
			w.violate("liveness", "the second keyspace could not be created: %v", err)
			return false
		}
	}
	if w.service != nil {
		if err := w.service.create(ctx); err != nil {
			w.violate("liveness", "the group with durable keys could not be created: %v", err)
			return false
		}
	}
	if w.opt.Turns {
		if err := w.turns.ledger.create(ctx); err != nil {
			w.violate("liveness", "the ledger could not be created: %v", err)
			return false
		}
	}
	if w.badDisks != nil {
		if err := w.badDisks.ledger.create(ctx); err != nil {
			w.violate("liveness", "the large values could not be written: %v", err)
			return false
		}
	}
	w.netFaults.apply()
	return true
}

// startAll starts the node of each machine that is not retired.
func (w *World) startAll(ctx context.Context) {
	var wg sync.WaitGroup
	for _, m := range w.allMachines() {
		wg.Go(func() { m.start(ctx) })
	}
	wg.Wait()
}

// runLoad runs clients and faults at the same time, until the load is over.
func (w *World) runLoad(ctx context.Context, schedule []Fault) {
	load, cancel := context.WithTimeout(ctx, w.opt.Load)
	defer cancel()
	var wg sync.WaitGroup
	for k := range w.opt.Clients {
		wg.Go(func() { w.newLoadClient(k).run(load) })
	}
	if w.opt.Keyspace {
		for k := range keyClients {
			wg.Go(func() { w.newKeyClient(k).run(load) })
		}
		for k := range transactionClients {
			wg.Go(func() { w.runTransactions(load, k) })
		}
		wg.Go(func() { w.splitShards(load) })
		for k := range multiClients {
			wg.Go(func() { w.writeMulti(load, k) })
		}
	}
	if w.opt.Crons && len(w.opt.Faults) > 0 {
		wg.Go(func() { w.injectFaults(load, w.drawFaultsAtStarts()) })
	}
	if w.opt.Volumes {
		wg.Go(func() { w.operateVolume(load) })
	}
	if w.opt.Sets {
		wg.Go(func() { w.operateSet(load) })
	}
	if w.opt.Durable && w.opt.Failover.Kind == "" {
		wg.Go(func() { w.durable.run(load) })
	}
	if w.opt.Turns {
		wg.Go(func() { w.turns.run(load) })
	}
	if w.badDisks != nil {
		wg.Go(func() { w.badDisks.ledger.run(load, 7500) })
	}
	wg.Go(func() { w.pushMetrics(load) })
	wg.Go(func() { w.injectFaults(load, schedule) })
	wg.Wait()
}

// stopAll ends all nodes. Half of them stop gracefully, half crash.
func (w *World) stopAll() {
	var wg sync.WaitGroup
	for k, m := range w.machines {
		wg.Go(func() {
			if k%2 == 0 {
				m.stop()
			} else {
				m.crash(false)
			}
		})
	}
	wg.Wait()
}

// violate records a violation of a check.
func (w *World) violate(check, format string, args ...any) {
	text := fmt.Sprintf("%s: %s", check, fmt.Sprintf(format, args...))
	w.log.add("check", "VIOLATION "+text)
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.violations) >= maxViolations {
		w.suppressed++
		return
	}
	w.violations = append(w.violations, fmt.Sprintf("[%s] %s", time.Since(w.began), text))
}

func (w *World) hasViolations() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.violations) > 0
}

// abort ends a run that hangs, by a panic after a dump. A synctest bubble with
// hanging goroutines cannot be left in another way.
func (w *World) abort() {
	r := w.report(w.drawSchedule())
	stacks := make([]byte, maxStacks)
	r.stacks = string(stacks[:runtime.Stack(stacks, true)])
	name, err := r.Dump(os.Getenv("PACELINE_SIM_DIR"))
	if err != nil {
		name = err.Error()
	}
	panic(fmt.Sprintf("simulation of seed %d hangs: %v\nsee %s", w.opt.Seed, w.violations, name))
}

// liveMachines lists the machines whose node process runs.
func (w *World) liveMachines() []*machine {
	var list []*machine
	for _, m := range w.allMachines() {
		if c, _ := m.process(); c != nil {
			list = append(list, m)
		}
	}
	return list
}

// allMachines lists all machines so far, including removed ones.
func (w *World) allMachines() []*machine {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.machines)
}

// leader returns the machine that most nodes see as the leader, or nil.
func (w *World) leader() *machine {
	votes := map[string]int{}
	best := ""
	for _, m := range w.liveMachines() {
		c, _ := m.process()
		if name, _, ok := c.Leader(); ok {
			if votes[name]++; votes[name] > votes[best] {
				best = name
			}
		}
	}
	return w.liveMachine(best)
}

// liveMachine returns the machine with a name if its node process runs, or nil.
func (w *World) liveMachine(name string) *machine {
	for _, m := range w.liveMachines() {
		if m.name == name {
			return m
		}
	}
	return nil
}

// timing shortens the intervals of snapshots and digests, so that both happen
// within a run.
func timing(t *cluster.Timing) {
	t.SnapshotInterval, t.SnapshotThreshold, t.TrailingLogs = 4*time.Second, 400, 150
	t.Digest = time.Second
}

// newRand returns a source of random numbers for one purpose. Each goroutine has
// its own, so that the order in which they run does not matter.
func (w *World) newRand(purpose uint64) *rand.Rand {
	return rand.New(rand.NewPCG(w.opt.Seed, purpose))
}

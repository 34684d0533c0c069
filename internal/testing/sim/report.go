package sim

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// Stats are the figures of one run.
type Stats struct {
	// RepairedReplicas is how many replicas of the damaged store have reported lost writes after a power cut.
	RepairedReplicas                       int
	Virtual, Converged                     time.Duration
	Ops, Acked, Refused, Unknown, Reads    int
	Faults, Terms, Snapshots, Starts       int
	Entries, Decisions, Scalings, Launches int
	Registers, RegisterOps                 int
	// LossesInRollouts counts the changes of leader while a rollout was under way.
	LossesInRollouts int
	// Migrations counts the runFirst commands that began, and Questions those that a rollout asked about.
	Migrations, Questions int
	// Shares counts the shares of traffic that were checked when they were set.
	Shares int
	// ExcusedStops is how often a check counted an instance that a user had just stopped.
	ExcusedStops int
	// WatchRollbacks counts the rollbacks that watches began.
	WatchRollbacks int
	// Crons counts the scheduled times of crons by what has become of them.
	Crons CronStats
	// Reshards counts changes of the layout, and the faults aimed at them.
	Reshards ReshardStats
	// Transactions counts those of Redis clients.
	Transactions TransactionStats
	// Volumes counts the launches on volumes.
	Volumes VolumeStats
	// Sets counts the stops and broken versions of a set's members.
	Sets SetStats
	// Durable counts the operations and alarms of durable keys.
	Durable DurableStats
	// Turns counts the requests, messages and alarms of turns.
	Turns TurnStats
	// Reverts counts what a reverted disk has undone.
	Reverts RevertStats
	// Values counts what has happened to the values in the stores' logs.
	Values ValueStats
	// Pools counts what has happened to the machines of a node pool.
	Pools PoolStats
	// Named counts, by kind, how often a node had to name a trouble, and Cleared how often one had to report no problem.
	Named   map[TroubleKind]int
	Cleared int
}

func (s *Stats) countNamed(kind TroubleKind, n int) {
	if s.Named == nil {
		s.Named = map[TroubleKind]int{}
	}
	s.Named[kind] += n
}

// Add adds the figures of another run.
func (s *Stats) Add(o Stats) {
	s.Virtual += o.Virtual
	s.LossesInRollouts += o.LossesInRollouts
	s.Migrations += o.Migrations
	s.Shares += o.Shares
	s.ExcusedStops += o.ExcusedStops
	s.WatchRollbacks += o.WatchRollbacks
	s.Crons.add(o.Crons)
	s.Reshards.add(o.Reshards)
	s.Volumes.add(o.Volumes)
	s.Sets.add(o.Sets)
	s.Durable.add(o.Durable)
	s.Turns.add(o.Turns)
	s.Values.add(o.Values)
	s.Pools.add(o.Pools)
	s.Transactions.add(o.Transactions)
	s.Cleared += o.Cleared
	for kind, n := range o.Named {
		s.countNamed(kind, n)
	}
	s.Questions += o.Questions
	s.Converged = max(s.Converged, o.Converged)
	s.Ops, s.Acked, s.Refused = s.Ops+o.Ops, s.Acked+o.Acked, s.Refused+o.Refused
	s.Unknown, s.Reads = s.Unknown+o.Unknown, s.Reads+o.Reads
	s.Faults, s.Terms, s.Snapshots, s.Starts = s.Faults+o.Faults, s.Terms+o.Terms, s.Snapshots+o.Snapshots, s.Starts+o.Starts
	s.Entries, s.Decisions = s.Entries+o.Entries, s.Decisions+o.Decisions
	s.Scalings, s.Launches = s.Scalings+o.Scalings, s.Launches+o.Launches
	s.Registers, s.RegisterOps = s.Registers+o.Registers, s.RegisterOps+o.RegisterOps
}

// String returns the figures in one line.
func (s Stats) String() string {
	return fmt.Sprintf("%d ops (%d acked, %d refused, %d unknown, %d strong reads), %d faults, %d node starts, %d terms, %d snapshots, %d entries, %d decisions (%d scaled), %d launches, %d registers, transactions %+v, slowest convergence %s, status named %v and cleared at %d nodes",
		s.Ops, s.Acked, s.Refused, s.Unknown, s.Reads, s.Faults, s.Starts, s.Terms, s.Snapshots, s.Entries, s.Decisions, s.Scalings, s.Launches, s.Registers, s.Transactions, s.Converged.Round(time.Millisecond), s.Named, s.Cleared)
}

// Report is the outcome of one run.
type Report struct {
	Options    Options
	Violations []string
	Stats      Stats

	schedule []Fault
	ops      []*op
	pairOps  []*pairOp
	durable  *durableHistory
	turns    *turnHistory
	applied  map[string][]uint64
	log      *runLog
	bad      []verdict
	stacks   string // of a run that hangs
}

// report returns the outcome of the run.
func (w *World) report(schedule []Fault) *Report {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := &Report{
		Options: w.opt, Violations: slices.Clone(w.violations), Stats: w.stats, schedule: schedule,
		ops: w.history.all(), pairOps: w.pairs.all(), applied: w.checker.invariants.applied, log: w.log,
	}
	r.durable, r.turns = &durableHistory{}, &turnHistory{}
	if w.opt.Durable {
		r.durable = &w.durable.history
	}
	if w.opt.Turns {
		r.turns = &w.turns.history
	}
	if w.suppressed > 0 {
		r.Violations = append(r.Violations, fmt.Sprintf("and %d more", w.suppressed))
	}
	s := &r.Stats
	s.Transactions = countTransactions(r.pairOps)
	s.LossesInRollouts = w.checker.invariants.lossesInRollouts
	s.ExcusedStops = w.checker.invariants.excusedStops
	s.Shares = w.checker.invariants.shares
	s.WatchRollbacks = len(w.checker.invariants.rejected)
	s.Migrations, s.Questions = len(w.migrations.begun), len(w.migrations.answered)
	s.Virtual, s.Terms, s.Entries = time.Since(w.began), w.checker.terms(), int(w.checker.pos)
	s.Decisions, s.Scalings, s.Launches = w.checker.invariants.decisions, w.checker.invariants.scalings, len(w.launches.list())
	for _, m := range w.machines {
		s.Snapshots += m.disk.snapshots.taken()
		s.Starts += m.starts
		s.Values.add(m.disk.valueStats())
	}
	for _, o := range r.ops {
		s.Ops++
		switch {
		case o.verb == verbRead && o.outcome == outcomeOK:
			s.Reads++
		case o.outcome == outcomeOK:
			s.Acked++
		case o.outcome == outcomeUnknown:
			s.Unknown++
		default:
			s.Refused++
		}
	}
	return r
}

// Check checks that the registers' histories are linearizable. It needs real
// time: call it outside the bubble.
func (r *Report) Check() {
	r.Violations = append(r.Violations, tooOld(r.ops)...)
	r.Violations = append(r.Violations, wrongRevisions(r.ops)...)
	r.bad, r.Stats.Registers = linearize(r.ops, r.applied)
	r.bad = append(r.bad, linearizePairs(r.pairOps)...)
	r.checkDurableKeys()
	r.checkTurns()
	for _, v := range r.bad {
		r.Violations = append(r.Violations, fmt.Sprintf("linearizability: register %s with %d operations is %s", v.key, v.ops, v.result))
	}
}

// Dump writes everything known about the run to a new directory below dir, and
// returns the name of the main file.
func (r *Report) Dump(dir string) (string, error) {
	dir, err := os.MkdirTemp(dir, fmt.Sprintf("paceline-sim-seed-%d-", r.Options.Seed))
	if err != nil {
		return "", err
	}
	for k, v := range r.bad {
		name := filepath.Join(dir, fmt.Sprintf("%d-%s.html", k, v.key))
		if perr := porcupine.VisualizePath(v.model, v.info, name); perr != nil {
			err = errors.Join(err, perr)
		}
	}
	name := filepath.Join(dir, "run.txt")
	f, ferr := os.Create(name)
	if ferr != nil {
		return "", errors.Join(err, ferr)
	}
	out := bufio.NewWriter(f)
	fmt.Fprintf(out, "seed %d, %d nodes and %d non-voters, load %s, bug %q\n%s\n", r.Options.Seed, r.Options.Nodes, r.Options.NonVoters, r.Options.Load, r.Options.Bug, r.Stats)
	r.writeSection(out, "violations", r.Violations)
	var faults, ops []string
	for _, f := range r.schedule {
		faults = append(faults, f.String())
	}
	for _, o := range r.ops {
		ops = append(ops, fmt.Sprintf("%s took effect at %v", o, r.applied[o.id]))
	}
	for _, o := range r.pairOps {
		ops = append(ops, o.String())
	}
	ops = append(ops, r.durable.lines()...)
	ops = append(ops, r.turns.lines()...)
	r.writeSection(out, "schedule", faults)
	r.writeSection(out, "log", r.log.all())
	if r.stacks != "" {
		r.writeSection(out, "goroutines", []string{r.stacks})
	}
	r.writeSection(out, "operations: call, return, id, node, tries, outcome", ops)
	return name, errors.Join(err, out.Flush(), f.Close())
}

// writeSection writes lines under a title.
func (r *Report) writeSection(out *bufio.Writer, title string, lines []string) {
	fmt.Fprintf(out, "\n=== %s\n%s\n", title, strings.Join(lines, "\n"))
}

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// baseline is the column of the binary that -baseline names.
const baseline = "baseline"

// Rows of the fleet benchmark.
const (
	rowReady          = "all nodes ready"
	rowExits          = "agents that exited"
	rowTerms          = "unplanned Raft terms"
	rowLeaderCPU      = "CPU of the leader"
	rowFollowerCPU    = "CPU of a follower, median"
	rowFollowerCPUMax = "CPU of a follower, worst"
	rowGrowth         = "CPU of the leader a node, to the smaller fleet"
	rowFailover       = "SIGKILL to the next write"
	rowFailoverMax    = "SIGKILL to the next write, worst"
	rowKeysLost       = "keys lost"
	rowIncomplete     = "phase is incomplete"
)

// fleetOptions are what the command line chooses.
type fleetOptions struct {
	paceline     string
	baseline     string // another binary whose idle cost is measured too; may be empty
	pacelineArgs []string
	program      string // what instances run
	sizes        []int  // ascending
	phases       []string
	idle         time.Duration
	deadline     time.Duration // of each wait
	instances    int
	keys         int
	trials       int
	portBase     int
	raiseAll     bool
	raiseNone    bool
	canRaise     bool
	profiles     string
	dir          string
	out          string
	logPrefix    string // of the names of the agents' logs
	log          func(format string, args ...any)
}

// parseFleet reads the flags of "paceline-bench fleet".
func parseFleet(args []string) (*fleetOptions, error) {
	o := &fleetOptions{log: func(format string, args ...any) {
		fmt.Fprintln(os.Stderr, time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
	}}

	f := flag.NewFlagSet("fleet", flag.ContinueOnError)
	f.StringVar(&o.paceline, "paceline", "bin/paceline", "the paceline binary")
	f.StringVar(&o.baseline, "baseline", "", "another paceline binary, whose idle cost at each size is measured first and compared")
	f.DurationVar(&o.idle, "idle", 10*time.Minute, "how long the idle fleet is measured")
	f.DurationVar(&o.deadline, "deadline", 5*time.Minute, "how long each wait may take before it is reported as incomplete")
	f.IntVar(&o.instances, "instances", 500, "instances of the group that is rolled out")
	f.IntVar(&o.keys, "keys", 10_000, "keys in the keyspace")
	f.IntVar(&o.trials, "trials", 3, "how often the leader is killed")
	f.IntVar(&o.portBase, "port-base", 10_000, "first port of the first node; each node takes 100, all below 20000")
	f.BoolVar(&o.raiseAll, "raise-all", false, "give non-voters the raised priority too")
	f.BoolVar(&o.raiseNone, "raise-none", false, "give no agent the raised priority")
	f.StringVar(&o.profiles, "profiles", "", "directory for CPU profiles of the leader and one follower in each phase")
	f.StringVar(&o.dir, "dir", os.TempDir(), "where the nodes keep their data; a real disk, or fsync costs nothing")
	f.StringVar(&o.out, "out", "bench/results/fleet.json", "the file for the results; the agents' logs go to fleet-logs beside it")
	more := f.String("paceline-args", "", "more arguments of each paceline agent, separated by spaces")
	sizes := f.String("nodes", "3,25,50", "the sizes of the fleet")
	phases := f.String("run", "joins,keyspace,idle,rollout,leader,zone", "which phases to run; all need joins and keyspace, so those always run")
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	o.pacelineArgs = strings.Fields(*more)
	o.phases = strings.Split(*phases, ",")

	var errs []error
	for _, name := range o.phases {
		if !slices.ContainsFunc(fleetPhases, func(p fleetPhase) bool { return p.name == name }) {
			errs = append(errs, fmt.Errorf("there is no phase %q; there are %s", name, f.Lookup("run").DefValue))
		}
	}

	if o.baseline != "" && !slices.Contains(o.phases, "idle") {
		errs = append(errs, errors.New("-baseline needs the phase idle"))
	}

	if o.raiseAll && o.raiseNone {
		errs = append(errs, errors.New("-raise-all and -raise-none exclude each other"))
	}

	for text := range strings.SplitSeq(*sizes, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < len(fleetZones) {
			errs = append(errs, fmt.Errorf("%q is not a number of nodes, at least %d", text, len(fleetZones)))
		} else if n > (firstInstancePort-o.portBase)/portsPerNode {
			errs = append(errs, fmt.Errorf("the ports of %d nodes do not fit between -port-base and %d", n, firstInstancePort))
		}
		o.sizes = append(o.sizes, n)
	}
	slices.Sort(o.sizes)
	o.sizes = slices.Compact(o.sizes)

	if min(o.instances, o.keys, o.trials, o.portBase) < 1 || min(o.idle, o.deadline) <= 0 {
		errs = append(errs, errors.New("counts and times must be above zero"))
	}
	return o, errors.Join(errs...)
}

// runFleet is "paceline-bench fleet": how a cluster behaves with many nodes.
func runFleet(ctx context.Context, args []string) error {
	o, err := parseFleet(args)
	if err != nil {
		return err
	}

	// Neither a closed terminal nor a closed pipe may end this process before it has stopped the others.
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP)
	defer stop()
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)

	if err := o.prepare(); err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(o.dir) }()

	redis.SetLogger(quiet{})
	r := newFleetReport(o.log)
	if r.env, err = shardingEnvironment(&shardingOptions{paceline: o.paceline, dir: o.dir}); err != nil {
		return err
	}
	o.log("%d CPUs, load %s, fsync takes %.2f ms, logs in %s", r.env.CPUs, r.env.Load, r.env.FsyncMs, o.logDir())
	if !o.canRaise {
		r.note("the voters' priority cannot be raised without CAP_SYS_NICE: all agents run as other programs do")
	} else if o.raiseNone {
		r.note("no agent has a raised priority")
	}

	err = measureSizes(ctx, o, r)

	fmt.Println()
	if printErr := r.print(os.Stdout); err != nil || printErr != nil {
		return errors.Join(err, printErr)
	}
	return r.save(o.out)
}

// measureSizes measures a fleet of each size, after one of the baseline binary if there is one.
func measureSizes(ctx context.Context, o *fleetOptions, r *fleetReport) error {
	other, otherReport := *o, r.ofBaseline()
	other.paceline, other.phases, other.profiles, other.logPrefix = o.baseline, []string{"idle"}, "", baseline+"-"
	if o.baseline != "" {
		r.peer = baseline
	}

	for _, size := range o.sizes {
		if o.baseline != "" {
			if err := measureFleet(ctx, &other, otherReport, size); err != nil {
				return fmt.Errorf("%s: %w", baseline, err)
			}
		}
		if err := measureFleet(ctx, o, r, size); err != nil {
			return err
		}
	}
	return nil
}

// prepare finds the instances' program, and makes the directories.
func (o *fleetOptions) prepare() error {
	var err error
	if o.program, err = exec.LookPath("sleep"); err != nil {
		return err
	}
	if o.program, err = filepath.EvalSymlinks(o.program); err != nil {
		return err
	}

	if err := harness.AdoptOrphans(); err != nil {
		return err
	}
	o.canRaise = canRaisePriority()

	if o.profiles != "" {
		if err := os.MkdirAll(o.profiles, 0o755); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(o.logDir(), 0o755); err != nil {
		return err
	}

	if o.dir, err = os.MkdirTemp(o.dir, "paceline-bench-"); err != nil {
		return err
	}
	return os.Chmod(o.dir, 0o711) // instances run as another user
}

func (o *fleetOptions) logDir() string { return filepath.Join(filepath.Dir(o.out), "fleet-logs") }

// fleetReport is the report of all sizes.
type fleetReport struct {
	*report
	system string // whose figures are recorded
	log    func(format string, args ...any)
	// leaderCostPerNode is that of the last size whose idle cost was measured.
	leaderCostPerNode float64
}

func newFleetReport(log func(format string, args ...any)) *fleetReport {
	r := newReport()
	r.peer = ""
	return &fleetReport{report: r, system: ours, log: log}
}

// ofBaseline returns a report that adds the figures of the baseline binary to the same rows.
func (r *fleetReport) ofBaseline() *fleetReport {
	return &fleetReport{report: r.report, system: baseline, log: r.log}
}

// note records what the figures do not show.
func (r *fleetReport) note(format string, args ...any) {
	if r.system == baseline {
		format = baseline + ": " + format
	}
	r.log(format, args...)
	r.notes = append(r.notes, fmt.Sprintf(format, args...))
}

// fleetRun is the measurement of one size.
type fleetRun struct {
	*fleetOptions
	report  *fleetReport
	agents  *agents
	keyset  *keyset // nil until all keys are written
	section string  // of the current phase
	// plannedTerms counts the elections that the current phase has caused on purpose.
	plannedTerms uint64
}

// measureFleet runs the phases on a fresh fleet. It fails only if that cannot be founded, or ctx ends.
func measureFleet(ctx context.Context, o *fleetOptions, r *fleetReport, size int) error {
	a, err := newAgents(o, size)
	if err != nil {
		return err
	}
	defer func() {
		o.log("%d nodes: stopping all agents and instances", size)
		if err := a.stop(); err != nil {
			r.note("%d nodes: %v", size, err)
		}
	}()

	if err := a.found(ctx); err != nil {
		return fmt.Errorf("start the first of %d nodes: %w\n%s", size, err, a.nodes[0].lastLog())
	}

	run := &fleetRun{fleetOptions: o, report: r, agents: a}
	for _, phase := range fleetPhases {
		if phase.always || slices.Contains(o.phases, phase.name) {
			run.runPhase(ctx, phase)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// runPhase measures one phase, and the elections in it. A phase that fails is reported as incomplete.
func (f *fleetRun) runPhase(ctx context.Context, phase fleetPhase) {
	f.section = fmt.Sprintf("%d nodes, %s", len(f.agents.nodes), phase.name)
	f.plannedTerms = 0
	f.log("%s: starting", f.section)

	// Counting from the end of the last phase leaves no election between two phases unseen.
	termBefore, exitsBefore := f.agents.term, f.agents.exits

	stopProfiles := func() {}
	if !phase.profilesItself {
		stopProfiles = f.startProfiles(ctx, phase.name, f.agents.leaderAndFollower())
	}
	err := phase.measure(f, ctx)
	stopProfiles()
	if ctx.Err() != nil {
		return
	}

	_, viewErr := f.view(ctx)
	terms := f.agents.term - termBefore
	if viewErr == nil || terms > f.plannedTerms {
		f.record(rowTerms, "", float64(terms-min(terms, f.plannedTerms)))
	}
	if exits := f.agents.exits - exitsBefore; exits > 0 {
		f.record(rowExits, "", float64(exits))
	}

	if err := errors.Join(err, viewErr); err != nil {
		f.report.note("%s: incomplete: %v", f.section, err)
		f.record(rowIncomplete, "", 1)
	}
}

// record adds a figure of the current phase.
func (f *fleetRun) record(name, unit string, value float64) {
	f.log("%s: %s: %s: %s %s", f.report.system, f.section, name, figure(map[string]float64{ours: value}, ours), unit)
	f.report.add(f.report.system, key{f.section, name, unit, median}, value)
}

// await repeats check until it succeeds or the deadline has passed. Meanwhile it logs the error of check as progress,
// and restarts agents that have exited.
func (f *fleetRun) await(ctx context.Context, what string, every time.Duration, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, f.deadline)
	defer cancel()

	var last error
	logged := time.Now()
	err := poll(ctx, every, func() bool {
		f.agents.restartExited()

		err := check(ctx)
		if err == nil {
			return true
		}
		if ctx.Err() == nil || last == nil {
			last = err
		}
		if time.Since(logged) >= progressInterval {
			f.log("%s: waiting for %q: %v", f.section, what, last)
			logged = time.Now()
		}
		return false
	})
	if err != nil {
		return fmt.Errorf("%q was not reached in %s: %w", what, f.deadline, last)
	}
	return nil
}

// timed waits as await does, and records the time since begin. A wait that fails records a timeout instead.
func (f *fleetRun) timed(ctx context.Context, row string, begin time.Time, every time.Duration, check func(context.Context) error) error {
	err := f.await(ctx, row, every, check)
	switch {
	case err == nil:
		f.record(row, "s", time.Since(begin).Seconds())
	case ctx.Err() == nil:
		f.recordTimeout(row)
	}
	return err
}

// recordTimeout stands in for the time of a wait that has reached its deadline.
func (f *fleetRun) recordTimeout(row string) {
	f.record(row+": timeouts", "", 1)
}

// view waits until a voter knows the leader.
func (f *fleetRun) view(ctx context.Context) (v clusterView, err error) {
	err = f.await(ctx, "a leader", quickPoll, func(ctx context.Context) error {
		v, err = f.agents.view(ctx)
		return err
	})
	return v, err
}

// write repeats an idempotent request until it is acknowledged.
func (f *fleetRun) write(ctx context.Context, method, path string, body, into any) error {
	return f.await(ctx, method+" "+path, slowPoll, func(ctx context.Context) error {
		return f.agents.call(ctx, method, path, body, into)
	})
}

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/release"
)

// stackTurns is the counter with turns. The stack with the name ours has the storage protocol.
const stackTurns = "turns"

// durableOptions are what the command line of "durable" chooses.
type durableOptions struct {
	paceline             paceline
	etcd, haproxy, redis string
	self                 string
	systems, sections    []string
	listenerParts        []string
	languages            []string
	loads                string
	reps, trials, keys   int
	posts                int
	warm, window         time.Duration
	out, dir, profiles   string
	log                  func(format string, args ...any)
}

// durableSection is one part of the comparison. Only "writes" and "listeners" have peers, and "release" and "starters" have the last release.
type durableSection struct {
	name    string
	measure func(ctx context.Context, o *durableOptions, r *report) error
}

func durableSections() []durableSection {
	return []durableSection{
		{"writes", compareStacks},
		{"release", compareWithRelease},
		{"starters", compareStarters},
		{"owner", onBothProtocols(ownerKilled.measure)},
		{"machine", onBothProtocols(machineKilled.measure)},
		{"frozen", onBothProtocols(machineFrozen.measure)},
		{"move", onBothProtocols(measureMoves)},
		{"messages", measureMessages},
		{"checkout", measureCheckout},
		{"listeners", measureListeners},
		{indexSection, measureIndexes},
		{"million", measureMillion},
		{"disk", measureDisk},
	}
}

// onBothProtocols measures a section for each of Paceline's stacks that is chosen.
func onBothProtocols(measure func(ctx context.Context, o *durableOptions, name string, r *report) error) func(context.Context, *durableOptions, *report) error {
	return func(ctx context.Context, o *durableOptions, r *report) error {
		for _, name := range o.systems {
			if !isOnKeys(name) {
				continue
			}
			if err := measure(ctx, o, name, r); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
		return nil
	}
}

// isOnKeys reports whether a stack is one of Paceline's.
func isOnKeys(name string) bool { return hasTurns(name) || name == ours }

func hasTurns(name string) bool { return name == stackTurns || name == stackBatches }

// hasReceipts reports whether a stack counts a repeated request once.
func hasReceipts(name string) bool { return hasTurns(name) || name == peerStrictRedis }

// runDurable is "paceline-bench durable".
func runDurable(ctx context.Context, args []string) error {
	o, err := parseDurable(args)
	if err != nil {
		return err
	}
	if o.dir, err = os.MkdirTemp(o.dir, "paceline-bench-"); err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(o.dir) }()

	r := newReport()
	if r.env, err = o.prepare(); err != nil {
		return err
	}
	for _, s := range durableSections() {
		if !slices.Contains(o.sections, s.name) {
			continue
		}

		began := time.Now()
		if err = s.measure(ctx, o, r); err != nil {
			err = fmt.Errorf("%s: %w", s.name, err)
			break
		}
		o.log("%s took %s, and its ledger is correct", s.name, time.Since(began).Round(time.Second))
	}

	fmt.Println()
	if err := errors.Join(err, printStacks(os.Stdout, r), printAgainstRelease(os.Stdout, r)); err != nil {
		return err
	}
	return r.save(o.out)
}

func parseDurable(args []string) (*durableOptions, error) {
	names, partNames := namesOfSections(durableSections()), namesOfSections(listenerParts())
	stacks := []string{stackBatches, stackTurns, ours, peer, peerRedis, peerStrictRedis}

	o := &durableOptions{log: func(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }}
	f := flag.NewFlagSet("durable", flag.ContinueOnError)
	f.StringVar(&o.paceline.path, "paceline", "bin/paceline", "the paceline binary")
	f.StringVar(&o.etcd, "etcd", "bin/etcd", "the etcd binary")
	f.StringVar(&o.haproxy, "haproxy", "haproxy", "the haproxy binary")
	f.StringVar(&o.redis, "redis", "redis-server", "the redis-server binary")
	systems := f.String("systems", strings.Join(stacks, ","), "the stacks; paceline has the storage protocol, redis-strict has receipts, three disks and TLS, only the section writes runs all, and listeners runs turns and redis")
	usual := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "disk" })
	parts := f.String("run", strings.Join(usual, ","), "which sections to run; there is also disk, which needs root, half an hour and 35 GB")
	ofListeners := f.String("listeners", strings.Join(partNames, ","), "which parts of the section listeners to run")
	languages := f.String("starters", strings.Join(namesOfStarters(), ","), "which starters the section starters runs")
	f.StringVar(&o.loads, "loads", "", "the end of the names of the loads that the sections writes and release run, such as \"c=64 keys=10000\"; all by default")
	f.IntVar(&o.reps, "reps", 5, "how often each load of writes or posts is measured")
	f.IntVar(&o.posts, "posts", 60, "the posts of one such pass, at 10 a second")
	f.IntVar(&o.trials, "trials", 2, "how often each fault hits a follower of Raft, and its leader; the section listeners makes half as many trials")
	f.IntVar(&o.keys, "keys", 1_000_000, "the keys of the sections disk and million, and the entries of the section indexes; the last two compare them with a tenth")
	f.DurationVar(&o.window, "dur", 1500*time.Millisecond, "how long each load of writes is measured")
	f.DurationVar(&o.warm, "warm", 200*time.Millisecond, "how long it runs before that")
	f.StringVar(&o.dir, "dir", os.TempDir(), "where the stores keep their data; a real disk, or fsync costs nothing")
	f.StringVar(&o.out, "out", "bench/results/durable.json", "the file for the results")
	f.StringVar(&o.profiles, "profile", "", "a directory for the nodes' CPU profiles, and a heap profile with idle listeners; profiling adds to their figures")
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	o.systems, o.sections = strings.Split(*systems, ","), strings.Split(*parts, ",")
	o.listenerParts = strings.Split(*ofListeners, ",")
	o.languages = strings.Split(*languages, ",")
	o.paceline.profiled = o.profiles != ""

	if o.reps < 1 || o.trials < 1 || o.posts < 1 || o.window <= 0 || o.warm < 0 || o.keys < leastManyKeys {
		return nil, fmt.Errorf("counts and times must be above zero, and -keys at least %d", leastManyKeys)
	}
	return o, errors.Join(
		checkChoices("-run", o.sections, names),
		checkChoices("-listeners", o.listenerParts, partNames),
		checkChoices("-starters", o.languages, namesOfStarters()),
		checkChoices("-systems", o.systems, stacks))
}

func namesOfSections(sections []durableSection) (names []string) {
	for _, s := range sections {
		names = append(names, s.name)
	}
	return names
}

func checkChoices(flagName string, chosen, known []string) error {
	for _, name := range chosen {
		if !slices.Contains(known, name) {
			return fmt.Errorf("%s accepts %s, but not %q", flagName, strings.Join(known, ","), name)
		}
	}
	return nil
}

// prepare describes the machine, and the programs that the chosen sections need.
func (o *durableOptions) prepare() (e Environment, err error) {
	e = describeMachine()
	if o.self, err = os.Executable(); err != nil {
		return e, err
	}

	programs := map[string][]string{ours: {o.paceline.path, "version"}}
	for name, command := range map[string][]string{peer: {o.etcd, "--version"}, peerRedis: {o.redis, "--version"}, peerStrictRedis: {o.redis, "--version"}} {
		isNeeded := slices.Contains(o.sections, "writes") || (name == peerRedis && slices.Contains(o.sections, "listeners"))
		if isNeeded && slices.Contains(o.systems, name) {
			programs[name] = command
			programs[peerHAProxy] = []string{o.haproxy, "-v"}
		}
	}
	for name, command := range programs {
		e.Systems[name], err = versionOf(command[0], command[1:]...)
		if errors.Is(err, exec.ErrNotFound) {
			return e, fmt.Errorf("%w; on Debian: apt-get install haproxy redis-server", err)
		}
		if err != nil {
			return e, err
		}
	}

	fsync, err := fsyncMedian(o.dir)
	e.FsyncMs = ms(fsync)
	o.log("%d CPUs, load average %s, fsync of 4 KiB takes %.2f ms (median)", e.CPUs, e.Load, e.FsyncMs)
	return e, errors.Join(err, harness.AdoptOrphans())
}

// startCounters starts the stack with the storage protocol.
func (o *durableOptions) startCounters(ctx context.Context) (*counterCluster, error) {
	return o.startStackOnKeys(ctx, ours)
}

func (o *durableOptions) startStackOnKeys(ctx context.Context, name string) (*counterCluster, error) {
	system := o.paceline
	system.hasTurns, system.hasBatches = hasTurns(name), name == stackBatches
	return startCounterCluster(ctx, &system, o.self, o.dir)
}

// printStacks writes the table, with the ratios of Paceline's results to each peer's.
func printStacks(w io.Writer, r *report) error {
	peers := []string{peer, peerRedis, peerStrictRedis, peerPostgres}
	ratios := "to " + strings.Join(peers, "\tto ")

	rows := slices.DeleteFunc(r.rows(), hasBaseline)
	if len(rows) == 0 {
		return nil
	}

	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintf(t, "section\twhat\tunit\t%s\tbatches\t%s\tturns\t%[2]s\tstorage protocol\t%[2]s\t\n", strings.Join(peers, "\t"), ratios)
	for _, row := range rows {
		cells := []string{row.Section, row.Name, row.Unit}
		for _, name := range peers {
			cells = append(cells, figure(row.Result, name))
		}
		for _, name := range []string{stackBatches, stackTurns, ours} {
			cells = append(cells, figure(row.Result, name))
			for _, to := range peers {
				cells = append(cells, ratioIn(row, name, to))
			}
		}
		_, _ = fmt.Fprintln(t, strings.Join(cells, "\t")+"\t")
	}
	return t.Flush()
}

func hasBaseline(row Row) bool { return len(row.Values[baseline]) > 0 }

// printAgainstRelease writes the table of the rows that the last release has too, and the notes.
func printAgainstRelease(w io.Writer, r *report) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if slices.ContainsFunc(r.rows(), hasBaseline) {
		_, _ = fmt.Fprintf(t, "\nsection\twhat\tunit\t%s\tturns\tratio (95%%)\tbatches\tratio (95%%)\t\n", release.Latest().Version)
	}
	for _, row := range r.rows() {
		if !hasBaseline(row) {
			continue
		}
		cells := []string{row.Section, row.Name, row.Unit, figure(row.Result, baseline)}
		for _, name := range []string{stackTurns, stackBatches} {
			cells = append(cells, figure(row.Result, name), ratioToBaseline(row, name))
		}
		_, _ = fmt.Fprintln(t, strings.Join(cells, "\t")+"\t")
	}

	for _, note := range r.notes {
		_, _ = fmt.Fprintln(t, "note:", note)
	}
	return t.Flush()
}

// ratioToBaseline compares each pass of a stack with the baseline's pass of the same repetition.
func ratioToBaseline(row Row, name string) string {
	values, bases := row.Values[name], row.Values[baseline]
	count := min(len(values), len(bases)) // they differ if the run has failed
	if count < minPairs {
		return ratioIn(row, name, baseline)
	}

	ratio, low, high := ratioOfPairs(values[:count], bases[:count])
	return fmt.Sprintf("%.2f (%.2f to %.2f)", ratio, low, high)
}

func ratioIn(row Row, name, to string) string {
	if row.Result[name] <= 0 || row.Result[to] <= 0 {
		return "-"
	}
	return fmt.Sprintf("%.2f", row.Result[name]/row.Result[to])
}

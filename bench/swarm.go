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
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness/nshost"
)

const swarmName = "swarm"

// swarmOptions are what the command line chooses.
type swarmOptions struct {
	paceline, app string
	systems, rows []string
	reps          int
	idle          time.Duration
	dir, out      string
}

// parseSwarm reads the flags of "paceline-bench swarm".
func parseSwarm(args []string) (*swarmOptions, error) {
	var known []string
	for _, row := range swarmRows() {
		known = append(known, row.name)
	}

	o := &swarmOptions{}
	f := flag.NewFlagSet("swarm", flag.ContinueOnError)
	f.StringVar(&o.paceline, "paceline", "bin/paceline", "the paceline binary")
	f.StringVar(&o.app, "app", "bin/swarmapp", "the static binary of bench/swarmapp")
	systems := f.String("systems", ours+","+swarmName, "what to measure")
	rows := f.String("run", strings.Join(known, ","), "which rows to measure")
	f.IntVar(&o.reps, "reps", 3, "how often each row is measured, each time on new hosts")
	f.DurationVar(&o.idle, "idle", 30*time.Second, "how long each idle window lasts; shorter ones catch Docker's periodic work by chance")
	f.StringVar(&o.dir, "dir", "/var/tmp", "where the hosts keep their files: a real disk, outside /var/lib and /opt, which they hide")
	f.StringVar(&o.out, "out", "bench/results/swarm.json", "the file for the results")
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	o.systems, o.rows = strings.Split(*systems, ","), strings.Split(*rows, ",")

	var errs []error
	for _, name := range o.systems {
		if name != ours && name != swarmName {
			errs = append(errs, fmt.Errorf("there is no system %q", name))
		}
	}
	for _, name := range o.rows {
		if !slices.Contains(known, name) {
			errs = append(errs, fmt.Errorf("there is no row %q; choose from %s", name, strings.Join(known, ",")))
		}
	}
	if o.reps < 1 || o.idle <= 0 {
		errs = append(errs, errors.New("counts and times must be above zero"))
	}

	for _, path := range []*string{&o.paceline, &o.app, &o.dir} { // the hosts work in another directory
		var err error
		*path, err = filepath.Abs(*path)
		errs = append(errs, err)
	}
	return o, errors.Join(errs...)
}

// runSwarm is "paceline-bench swarm".
func runSwarm(ctx context.Context, args []string) error {
	o, err := parseSwarm(args)
	if err != nil {
		return err
	}
	if err := nshost.Check(); err != nil {
		return err
	}

	ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP) // or the hosts' files would stay
	defer stop()

	r := newReport()
	r.peer = swarmName
	if r.env, err = o.environment(); err != nil {
		return err
	}
	err = o.takeTurns(ctx, r)

	fmt.Println()
	if printErr := r.print(os.Stdout); err != nil || printErr != nil {
		return errors.Join(err, printErr)
	}
	return r.save(o.out)
}

func (o *swarmOptions) environment() (Environment, error) {
	load, _ := os.ReadFile("/proc/loadavg") // only a remark
	e := Environment{
		Time: time.Now().UTC().Format(time.RFC3339), Command: strings.Join(os.Args, " "), Load: strings.TrimSpace(string(load)),
		CPUs: runtime.NumCPU(), Go: runtime.Version(), Kernel: kernel(), Systems: map[string]string{},
	}

	for name, command := range map[string][]string{ours: {o.paceline, "version"}, swarmName: {"dockerd", "--version"}} {
		text, err := exec.Command(command[0], command[1:]...).Output()
		if err != nil {
			return e, fmt.Errorf("%s: %w", strings.Join(command, " "), err)
		}
		e.Systems[name], _, _ = strings.Cut(string(text), "\n")
	}
	return e, nil
}

// takeTurns measures the systems one at a time. Each repetition changes which begins.
func (o *swarmOptions) takeTurns(ctx context.Context, r *report) error {
	for range o.reps {
		for _, name := range o.systems {
			if err := o.measure(ctx, name, r); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
		slices.Reverse(o.systems)
	}
	return nil
}

// measure takes one system through the rows, on new hosts. It keeps their logs after a failure.
func (o *swarmOptions) measure(ctx context.Context, name string, r *report) (err error) {
	dir, err := os.MkdirTemp(o.dir, "paceline-swarm-")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil && ctx.Err() == nil {
			err = errors.Join(err, keepLogs(dir, filepath.Dir(o.out)))
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}()

	hosts, err := nshost.Start(ctx, dir, o.paceline)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, hosts.Close()) }()

	t := &swarmTrial{name: name, options: o, report: r, hosts: hosts, system: &pacelineOnHosts{hosts: hosts}}
	if name == swarmName {
		t.system = &swarmOnHosts{hosts: hosts}
	}
	return t.run(ctx)
}

func keepLogs(dir, to string) error {
	logs, _ := filepath.Glob(filepath.Join(dir, "n*.log")) // the pattern is valid
	err := os.MkdirAll(to, 0o755)
	for _, file := range logs {
		text, unread := os.ReadFile(file)
		err = errors.Join(err, unread, os.WriteFile(filepath.Join(to, "swarm-"+filepath.Base(file)), text, 0o644))
	}
	fmt.Fprintln(os.Stderr, "the logs of the hosts are in", to)
	return err
}

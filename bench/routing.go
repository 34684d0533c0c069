package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/release"
)

// routeOptions are what the command line of "routing" chooses.
type routeOptions struct {
	paceline     string
	pacelineArgs []string
	baseline     *paceProxy // its path may still be the name of a release
	proxies      []proxy
	sections     []string
	reps         int
	warm, window time.Duration
	rate         int
	idle         int
	out, dir     string
	profiles     string // the directory for CPU profiles; empty for none
	self         string
	cpus         cpuLayout
	notes        []string // what is not measured, and why
	log          func(format string, args ...any)
}

// note says what is left out, now and in the report.
func (o *routeOptions) note(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if !slices.Contains(o.notes, text) {
		o.notes = append(o.notes, text)
		o.log("not measured: %s", text)
	}
}

// runRouting is "paceline-bench routing".
func runRouting(ctx context.Context, args []string) error {
	o, err := parseRouting(args)
	if err != nil {
		return err
	}
	if o.dir, err = os.MkdirTemp(o.dir, "paceline-bench-"); err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(o.dir) }()
	o.findBaseline(ctx)
	r := newReport()
	if r.env, err = prepare(o); err != nil {
		return err
	}
	err = measureRoutes(ctx, o, r)
	fmt.Println()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return errors.Join(err, printRoutes(os.Stdout, o, r), saveRoutes(o, r))
}

// parseRouting reads the flags.
func parseRouting(args []string) (*routeOptions, error) {
	f := flag.NewFlagSet("routing", flag.ContinueOnError)
	var (
		binary  = f.String("paceline", "bin/paceline", "the paceline binary; it also runs the origins of the peers")
		ourArgs = f.String("paceline-args", "", "more arguments of the paceline agent, separated by spaces")
		base    = f.String("baseline", release.Latest().Name(), "the system \"baseline\": a release, which is built from the git history, or another binary")
		haPath  = f.String("haproxy", "haproxy", "the haproxy binary")
		ngPath  = f.String("nginx", "nginx", "the nginx binary")
		caPath  = f.String("caddy", "caddy", "the caddy binary")
		systems = f.String("systems", "paceline,baseline,haproxy,nginx,caddy", "what to measure")
		parts   = f.String("run", strings.Join(sectionNames(), ","), "which sections to run")
		reps    = f.Int("reps", 5, "how often each section is measured")
		window  = f.Duration("dur", 5*time.Second, "how long each load is measured; wrk knows whole seconds")
		warm    = f.Duration("warm", 2*time.Second, "how long each load runs before that")
		rate    = f.Int("rate", 4000, "requests a second of the fixed rate")
		idle    = f.Int("idle", 10_000, "idle keep-alive connections")
		dir     = f.String("dir", os.TempDir(), "where configurations and data go")
		out     = f.String("out", "bench/results/routing.json", "the file for the results")
		profile = f.String("profile", "", "a directory for the node's CPU profiles, SECTION.pprof; profiling adds to its figures")
	)
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	o := &routeOptions{
		paceline: *binary, pacelineArgs: strings.Fields(*ourArgs), sections: strings.Split(*parts, ","), reps: *reps,
		warm: *warm, window: *window, rate: *rate, idle: *idle, out: *out, dir: *dir, profiles: *profile,
		log: func(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) },
	}
	o.baseline = &paceProxy{baseline, *base}
	known := map[string]proxy{
		ours: &paceProxy{ours, *binary}, baseline: o.baseline,
		peerHAProxy: &haproxy{*haPath}, peerNginx: &nginx{*ngPath}, peerCaddy: &caddy{*caPath},
	}
	var errs []error
	for name := range strings.SplitSeq(*systems, ",") {
		if known[name] == nil {
			errs = append(errs, fmt.Errorf("there is no system %q", name))
			continue
		}
		o.proxies = append(o.proxies, known[name])
	}
	for _, name := range o.sections {
		if !slices.Contains(sectionNames(), name) {
			errs = append(errs, fmt.Errorf("there is no section %q", name))
		}
	}
	if o.reps < 1 || o.rate < 1 || o.idle < 1 || o.idle > maxIdle || o.window < time.Second || o.warm < 0 {
		errs = append(errs, fmt.Errorf("counts must be above zero, idle connections at most %d, loads of a second or more", maxIdle))
	}
	if o.rate*int(o.window/time.Second) > maxLoopSamples {
		errs = append(errs, fmt.Errorf("a rate and a time of more than %d requests", maxLoopSamples))
	}
	return o, errors.Join(errs...)
}

// findBaseline builds the baseline if it is wanted, and is a release.
func (o *routeOptions) findBaseline(ctx context.Context) {
	r, err := release.Find(o.baseline.path)
	k := slices.Index(o.proxies, proxy(o.baseline))
	if err != nil || k < 0 {
		return
	}

	o.baseline.path, err = r.Binary(ctx)
	if err != nil {
		o.note("%s: %v", baseline, err)
		o.proxies = slices.Delete(o.proxies, k, k+1)
	}
}

// prepare divides the machine, finds out which of the systems can be measured
// here, and describes both.
func prepare(o *routeOptions) (Environment, error) {
	e := describeMachine()
	var err error
	if o.self, err = os.Executable(); err != nil {
		return e, err
	}
	if o.paceline, err = filepath.Abs(o.paceline); err != nil {
		return e, err
	}
	if _, err := os.Stat(o.paceline); err != nil {
		return e, fmt.Errorf("the origins are instances of a paceline node: %w", err)
	}
	allowed, err := allowedCPUs()
	if err != nil {
		return e, err
	}
	var divided bool
	if o.cpus, divided = divide(allowed); !divided {
		o.note("anything that depends on pinning: there is one CPU, so the load takes from the proxy")
	}
	// What is started from here on inherits the load's processors.
	if err := pin([]int{os.Getpid()}, o.cpus.load); err != nil {
		return e, err
	}
	if err := harness.AdoptOrphans(); err != nil {
		return e, err
	}
	// Clients, proxies and origins each hold an end of a connection.
	files, err := raiseFiles(uint64(2*o.idle + 2000))
	if err != nil {
		return e, err
	}
	if most := int(files) - 1000; o.idle > most {
		o.note("%d idle connections: only %d files may be open, so %d connections are made", o.idle, files, most)
		o.idle = most
	}
	checkTools(o, e.Systems)
	if len(o.proxies) == 0 {
		return e, errors.New("nothing is left to measure; tools/install-bench-peers.sh installs the peers")
	}
	o.log("%d CPUs, proxy on %v, load and origins on %v; load average %s: latencies need a quiet machine",
		e.CPUs, o.cpus.proxy, o.cpus.load, e.Load)
	return e, nil
}

// checkTools leaves out what is not installed.
func checkTools(o *routeOptions, versions map[string]string) {
	const hint = "tools/install-bench-peers.sh installs it"
	for _, sec := range routeSections() {
		i := slices.Index(o.sections, sec.name)
		if i < 0 || sec.tool == "" {
			continue
		}
		if _, err := exec.LookPath(sec.tool); err != nil {
			o.note("%s: there is no %s; %s", sec.name, sec.tool, hint)
			o.sections = slices.Delete(o.sections, i, i+1)
		}
	}
	o.proxies = slices.DeleteFunc(o.proxies, func(p proxy) bool {
		v, err := p.version()
		if errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist) {
			err = fmt.Errorf("it is not installed; %s", hint)
		}
		if err != nil {
			o.note("%s: %v", p.name(), err)
			return true
		}
		versions[p.name()] = v
		return false
	})
}

// kernel is the version of the running kernel.
func kernel() string {
	text, err := os.ReadFile("/proc/sys/kernel/osrelease")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(text))
}

// measureRoutes measures every section as often as asked for. The proxies take
// turns within each repetition, and each repetition begins with another one. What
// fails is told at the end: a run takes long, and the rest of it is of use.
func measureRoutes(ctx context.Context, o *routeOptions, r *report) error {
	var errs []error
	for _, sec := range routeSections() {
		if !slices.Contains(o.sections, sec.name) {
			continue
		}
		s := sec.setup(o)
		for rep := range o.reps {
			for k := range o.proxies {
				p := o.proxies[(k+rep)%len(o.proxies)]
				if len(sec.systems) > 0 && !slices.Contains(sec.systems, p.name()) {
					continue
				}
				if why := p.lacks(s); why != "" {
					o.note("%s of %s: %s", sec.name, p.name(), why)
					continue
				}
				o.log("%s %s, repetition %d of %d", sec.name, p.name(), rep+1, o.reps)
				err := measureRoute(ctx, o, sec, p, s, r)
				if ctx.Err() != nil {
					return ctx.Err()
				}
				if err != nil {
					o.note("%s of %s: %v", sec.name, p.name(), err)
					errs = append(errs, fmt.Errorf("%s of %s: %w", sec.name, p.name(), err))
				}
			}
		}
	}
	return errors.Join(errs...)
}

func measureRoute(ctx context.Context, o *routeOptions, sec routeSection, p proxy, s setup, r *report) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	st, err := openStage(ctx, o, p, s)
	if err != nil {
		return err
	}
	defer st.close()

	if o.profiles != "" && p.name() == ours {
		st.profile = filepath.Join(o.profiles, sec.name+".pprof")
	}
	return sec.measure(ctx, o, st, r)
}

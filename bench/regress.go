package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/release"
)

// regressOptions are what the command line of "regress" chooses.
type regressOptions struct {
	binaries map[string]string // of ours and baseline; the latter may still be the name of a release
	sections []string
	pairs    int
	limit    time.Duration
	out, dir string
	profiles string // the directory for CPU profiles; empty for none
	self     string
	cpus     []int // that this process may use
	log      func(format string, args ...any)
}

// runRegress is "paceline-bench regress".
func runRegress(ctx context.Context, args []string) error {
	o, err := parseRegress(args)
	if err != nil {
		return err
	}
	if o.dir, err = os.MkdirTemp(o.dir, "paceline-bench-"); err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(o.dir) }()

	r := newReport()
	if r.env, err = o.prepare(ctx); err != nil {
		return err
	}
	if err := measurePairs(ctx, o, r); err != nil {
		return err
	}

	changes := changesOf(r)
	fmt.Println()
	return errors.Join(printChanges(os.Stdout, changes), saveChanges(o.out, r.env, changes), regressionsIn(changes))
}

// parseRegress reads the flags.
func parseRegress(args []string) (*regressOptions, error) {
	var names []string
	for _, s := range regressSections() {
		names = append(names, s.name)
	}

	o := &regressOptions{log: func(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }}
	f := flag.NewFlagSet("regress", flag.ContinueOnError)
	binary := f.String("paceline", "bin/paceline", "the paceline binary")
	base := f.String("baseline", release.Latest().Name(), "what it is compared with: a release, which is built from the git history, or another binary")
	parts := f.String("run", strings.Join(names, ","), "which sections to run")
	f.IntVar(&o.pairs, "pairs", 10, "how many pairs are measured; more pairs narrow the spread")
	f.DurationVar(&o.limit, "limit", 8*time.Minute, "no pair after the second begins later than this")
	f.StringVar(&o.dir, "dir", os.TempDir(), "where the nodes keep their data; a real disk, or fsync costs nothing")
	f.StringVar(&o.out, "out", "bench/results/regress.json", "the file for the results")
	f.StringVar(&o.profiles, "profile", "", "a directory for the CPU profiles of both sides, SECTION/SIDE-PAIR-NODE.pprof; profiling adds to the figures")
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	o.binaries = map[string]string{ours: *binary, baseline: *base}
	o.sections = strings.Split(*parts, ",")

	for _, name := range o.sections {
		if !slices.Contains(names, name) {
			return nil, fmt.Errorf("there is no section %q; -run accepts %s", name, strings.Join(names, ","))
		}
	}
	if o.pairs < minPairs {
		return nil, fmt.Errorf("-pairs must be at least %d, because one pair has no spread", minPairs)
	}
	return o, nil
}

// prepare builds the baseline if it is a release, and describes the machine and both binaries.
func (o *regressOptions) prepare(ctx context.Context) (e Environment, err error) {
	if r, unknown := release.Find(o.binaries[baseline]); unknown == nil {
		if o.binaries[baseline], err = r.Binary(ctx); err != nil {
			return e, err
		}
	}

	e = describeMachine()
	for name, path := range o.binaries {
		if o.binaries[name], err = copyBinary(path, filepath.Join(o.dir, "bin-"+name)); err != nil {
			return e, fmt.Errorf("-%s: %w", name, err)
		}
		if e.Systems[name], err = versionOf(o.binaries[name], "version"); err != nil {
			return e, fmt.Errorf("-%s: %w", name, err)
		}
	}
	o.log("%s against %s; %d CPUs, load average %s", e.Systems[ours], e.Systems[baseline], e.CPUs, e.Load)

	if o.self, err = os.Executable(); err != nil {
		return e, err
	}
	if o.cpus, err = allowedCPUs(); err != nil {
		return e, err
	}
	return e, harness.AdoptOrphans()
}

// copyBinary copies a binary into a new directory, and returns the copy's absolute path. The page cache then holds both
// sides alike: a file that the linker has just written can cost an idle node a tenth more CPU time than its copy.
func copyBinary(path, dir string) (string, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return "", err
	}

	copied := filepath.Join(dir, "paceline")
	if err := os.WriteFile(copied, content, 0o755); err != nil {
		return "", err
	}
	return filepath.Abs(copied)
}

// measurePairs measures pairs until there are enough, or the time is up.
func measurePairs(ctx context.Context, o *regressOptions, r *report) error {
	began := time.Now()
	for n := range o.pairs {
		if n >= minPairs && time.Since(began) > o.limit {
			o.log("stopping after %d pairs, because the -limit of %s has passed", n, o.limit)
			break
		}

		o.log("pair %d of %d, after %s", n+1, o.pairs, time.Since(began).Round(time.Second))
		if err := newPair(o, n, r).measure(ctx); err != nil {
			return err
		}
	}
	return nil
}

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/pacelinehq/paceline/internal/testing/release"
)

// memoryOptions are what the command line of "memory" chooses.
type memoryOptions struct {
	binaries    map[string]string // of ours and baseline
	keys, turns int
	limit       int // the nodes' --store-memory in the section capacity
	dir         string
}

// runMemory is "paceline-bench memory": what stored keys cost, against a release and against Redis.
func runMemory(ctx context.Context, args []string) error {
	o := &memoryOptions{}
	f := flag.NewFlagSet("memory", flag.ContinueOnError)
	binary := f.String("paceline", "bin/paceline", "the paceline binary")
	base := f.String("baseline", release.Latest().Name(), "what it is compared with: a release, which is built from the git history, or another binary")
	parts := f.String("run", "keys,restore,capacity", "which sections to run")
	f.IntVar(&o.keys, "keys", 1_000_000, "how many keys the sections keys and restore write")
	f.IntVar(&o.turns, "turns", 3, "how often each side is measured")
	f.IntVar(&o.limit, "store-memory", 464, "the nodes' limit in the section capacity, in MiB; the default is that of a machine with 1 GiB")
	f.StringVar(&o.dir, "dir", os.TempDir(), "where the nodes keep their data")
	out := f.String("out", "bench/results/memory.json", "the file for the results")
	if err := f.Parse(args); err != nil {
		return err
	}

	sections := strings.Split(*parts, ",")
	if o.keys < 10*batchKeys || o.turns < 1 || o.limit < 1 {
		return fmt.Errorf("counts must be above zero, and -keys at least %d", 10*batchKeys)
	}
	if err := checkChoices("-run", sections, []string{"keys", "restore", "capacity"}); err != nil {
		return err
	}

	var err error
	if o.dir, err = os.MkdirTemp(o.dir, "paceline-bench-"); err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(o.dir) }()

	prepared := &regressOptions{binaries: map[string]string{ours: *binary, baseline: *base}, dir: o.dir, log: logProgress}
	r := newReport()
	r.peer = baseline
	if r.env, err = prepared.prepare(ctx); err != nil {
		return err
	}
	o.binaries = prepared.binaries

	redis.SetLogger(quiet{})
	if slices.Contains(sections, "keys") {
		err = measureKeyCosts(ctx, o, r)
	}
	if err == nil && slices.Contains(sections, "restore") {
		err = measureRestore(ctx, o, r)
	}
	if err == nil && slices.Contains(sections, "capacity") {
		err = errors.Join(measureCapacity(ctx, o, r, ours), measureCapacity(ctx, o, r, baseline))
	}

	fmt.Println()
	if err := errors.Join(err, r.print(os.Stdout)); err != nil {
		return err
	}
	return r.save(*out)
}

func logProgress(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }

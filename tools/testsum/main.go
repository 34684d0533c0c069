// Testsum runs go test and says at the end what passed, what failed and what
// was skipped, with the reason that each skipped test gave. A test run that
// left parts out must not look like a complete one.
//
// Usage: testsum [-slow 5] -- arguments of go test [-- arguments of the next go test]
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"
)

func main() {
	slow := flag.Int("slow", 5, "how many of the slowest packages to list")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	code, err := run(ctx, *slow, flag.Args())
	if err != nil {
		fmt.Fprintln(os.Stderr, "testsum:", err)
	}
	stop()
	os.Exit(code)
}

// run runs go test once for each list of arguments, and returns the exit status to end with.
func run(ctx context.Context, slow int, args []string) (code int, err error) {
	var all Summary
	for rest := append(args, "--"); len(rest) > 0; {
		end := slices.Index(rest, "--")
		s, c, e := goTest(ctx, rest[:end])
		all = Summary{all.Passed + s.Passed, append(all.Failed, s.Failed...), append(all.Skipped, s.Skipped...), append(all.Packages, s.Packages...)}
		rest, code, err = rest[end+1:], max(code, c), errors.Join(err, e)
	}
	all.Print(os.Stdout, slow)
	return code, err
}

// goTest runs go test, and returns its summary and its verdict.
func goTest(ctx context.Context, args []string) (*Summary, int, error) {
	cmd := exec.CommandContext(ctx, "go", append([]string{"test", "-json"}, args...)...)
	cmd.Stderr = os.Stderr
	if slices.Contains(args, "-race") {
		cmd.Env = append(os.Environ(), "CGO_ENABLED=1") // the detector needs it
	}
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	out, err := cmd.StdoutPipe()
	if err != nil {
		return &Summary{}, 1, err
	}
	if err := cmd.Start(); err != nil {
		return &Summary{}, 1, err
	}
	sum, readErr := Read(out, os.Stdout)
	code, err := verdict(sum, readErr, cmd.Wait())
	return sum, code, err
}

// verdict is the exit status of a run. A run that broke off has no failures
// and still is not a good one.
func verdict(sum *Summary, readErr, waitErr error) (int, error) {
	switch {
	case readErr != nil:
		return 1, readErr
	case waitErr != nil && len(sum.Failed) == 0:
		return 1, fmt.Errorf("go test broke off, not all tests have run: %w", waitErr)
	case !sum.OK() || waitErr != nil:
		return 1, nil
	}
	return 0, nil
}

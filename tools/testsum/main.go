// Testsum runs go test and says at the end what passed, what failed and what
// was skipped. A test run that left parts out must not look like a complete one.
//
// Usage: testsum [-slow 5] [-skips] -- arguments of go test
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"
)

func main() {
	slow := flag.Int("slow", 5, "how many of the slowest packages and tests to list")
	skips := flag.Bool("skips", false, "list the skipped tests with their reasons")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	sum, code, err := goTest(ctx, flag.Args())
	sum.Print(os.Stdout, *slow, *skips)
	if err != nil {
		fmt.Fprintln(os.Stderr, "testsum:", err)
	}
	stop()
	os.Exit(code)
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

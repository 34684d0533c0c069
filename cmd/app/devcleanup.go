package app

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/pacelinehq/paceline/cmd/app/devdir"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/internal/text/termtext"
	"github.com/pacelinehq/paceline/scaling/pool/provider/local"
)

// untilInterrupted returns a context that ends at Ctrl-C, at SIGTERM, and with the terminal, unless nohup has started
// the process. Until release is called, a write to a closed output fails instead of ending the process before its cleanup.
func untilInterrupted(parent context.Context) (_ context.Context, release func()) {
	signals := []os.Signal{syscall.SIGTERM, os.Interrupt}
	if !signal.Ignored(syscall.SIGHUP) {
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, cancel := signal.NotifyContext(parent, signals...)

	brokenPipes := make(chan os.Signal, 1) // children would inherit signal.Ignore
	signal.Notify(brokenPipes, syscall.SIGPIPE)
	return ctx, func() {
		cancel()
		signal.Stop(brokenPipes)
	}
}

// sweepDevs cleans up after killed devs, except in directories that the command line names.
func sweepDevs(ctx context.Context, o devOptions, out io.Writer) {
	named := append([]string{o.dataDir, o.backupDir}, o.paths...)
	isWanted := func(dir string) bool {
		return slices.ContainsFunc(named, func(path string) bool { return path != "" && isWithin(resolved(path), dir) })
	}

	stop := func(dir string, isDiscarded bool) error { return stopDevLeftovers(ctx, dir, isDiscarded) }
	for left := range devdir.Leftovers(isWanted) {
		fmt.Fprintln(out, "cleaning up after a dev that was killed:", termtext.Field(left.Path()))
		if err := left.Close(stop); err != nil {
			fmt.Fprintln(out, "warning: the next start will try again:", termtext.Lines(err.Error()))
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// closeDevDir removes the temporary directory of this dev. A chosen directory needs attention only after a failed stop.
func closeDevDir(temp *devdir.Dir, isStopped bool) error {
	return temp.Close(func(dir string, isDiscarded bool) error {
		if isStopped && !isDiscarded {
			return nil
		}
		return stopDevLeftovers(context.Background(), dir, isDiscarded)
	})
}

// stopDevLeftovers stops the instances of the nodes in a directory, and then the machines of node pools.
func stopDevLeftovers(ctx context.Context, dir string, isDiscarded bool) error {
	ctx, cancel := context.WithTimeout(ctx, 2*stopTimeout)
	defer cancel()

	var problems error
	for i := range maxDevNodes {
		err := node.StopLeftovers(ctx, filepath.Join(dir, devNodeName(i)), isDiscarded)
		switch {
		case !errors.Is(err, node.ErrRunning):
			problems = errors.Join(problems, err)
		case isDiscarded:
			return err
		default: // another dev has taken the chosen directory over, with its instances
			return nil
		}
	}
	return errors.Join(problems, local.Installed(filepath.Join(dir, devPoolDir)).Stop())
}

// dataDirAdvice returns the flag that would keep the cluster's data; "" if it is kept.
func (o *devOptions) dataDirAdvice() string {
	if o.dataDir != "" {
		return ""
	}
	return "--data-dir " + o.suggestedDir("data")
}

// suggestedDir returns a directory for the data or the backups, which is beside the first program.
func (o *devOptions) suggestedDir(use string) string {
	if len(o.paths) == 0 {
		return "dev-" + use
	}

	path := filepath.Clean(o.paths[0])
	return output.ShellWord(filepath.Join(path, "..", filepath.Base(resolved(path))+"-"+use))
}

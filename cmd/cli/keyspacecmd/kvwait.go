package keyspacecmd

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
)

// unknownRevision is a revision that no key has, so that a wait for another one returns at once.
const unknownRevision = math.MaxInt64

// keyWait are the flags with which kv get waits for changes.
type keyWait struct {
	cmd   *cobra.Command
	watch *bool
	span  *time.Duration
	after uint64
}

func (w *keyWait) add(cmd *cobra.Command) {
	w.cmd = cmd
	w.watch = command.WatchFlag(cmd)
	w.span = await.Flag(cmd, "the key changes")
	cmd.Flags().Uint64Var(&w.after, "after-revision", 0, "with --wait or --watch, the revision that you already have, or 0 to wait until the key exists")
}

// start returns the revision from which a change counts.
func (w *keyWait) start() uint64 {
	if w.cmd.Flags().Changed("after-revision") {
		return w.after
	}
	return unknownRevision
}

func (w *keyWait) check() error {
	waits := *w.span > 0
	switch {
	case waits && *w.watch:
		return exit.Usagef("--wait cannot be used with --watch")
	case !waits && !*w.watch && w.cmd.Flags().Changed("after-revision"):
		return exit.Usagef("--after-revision requires --wait or --watch")
	case (waits || *w.watch) && w.cmd.Flags().Changed("max-stale"):
		return exit.Usagef("--max-stale cannot be used with --wait or --watch, which read the latest value")
	}
	return nil
}

// waitedKey is a key whose changes a command waits for.
type waitedKey struct {
	client        *client.Client
	keyspace, key string
	opts          []client.Option
}

func (k waitedKey) String() string { return k.keyspace + "/" + k.key }

func (k waitedKey) next(ctx context.Context, revision uint64) ([]byte, client.KeyInfo, error) {
	return k.client.WaitKey(ctx, k.keyspace, k.key, revision, k.opts...)
}

// awaitChange returns the key's next value after a revision, or after its present one.
func (k waitedKey) awaitChange(ctx context.Context, span time.Duration, revision uint64) ([]byte, client.KeyInfo, error) {
	if revision == unknownRevision { // next returns the present revision at once
		_, now, err := k.next(ctx, revision)
		if err != nil {
			return nil, now, err
		}
		revision = now.Revision
	}

	ctx, cancel := context.WithTimeout(ctx, span)
	defer cancel()
	value, info, err := k.next(ctx, revision)
	if err == nil && info.Revision == 0 {
		err = fsm.Errorf(fsm.NotFound, "key", k.key, "was deleted or has expired")
	}
	return value, info, k.explainTimeout(ctx, err, span, "has not changed")
}

// create calls put, which requires that the key does not exist. While it exists, create waits for its deletion and tries again, for
// at most span.
func (k waitedKey) create(ctx context.Context, span time.Duration, put func() (*client.KeyInfo, error)) (*client.KeyInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, span) // not for put, whose outcome must be known
	defer cancel()

	for {
		info, err := put()
		if client.CodeOf(err) != fsm.StaleRevision {
			return info, err
		}

		for holder := (client.KeyInfo{Revision: unknownRevision}); holder.Revision != 0; {
			_, holder, err = k.next(ctx, holder.Revision)
			if err != nil {
				return nil, k.explainTimeout(ctx, err, span, "still exists")
			}
		}
	}
}

// explainTimeout rewords err if the time of --wait has run out. state ends the message, such as "still exists".
func (k waitedKey) explainTimeout(ctx context.Context, err error, span time.Duration, state string) error {
	if client.CodeOf(err) != client.CodeTimeout || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return err
	}
	return &client.Problem{Title: "Timeout", Code: client.CodeTimeout, Detail: fmt.Sprintf("timed out after %s: %s %s", span, k, state)}
}

// watchKey prints a key's values from a revision on, one for each line, until the user interrupts it.
func watchKey(ctx context.Context, out *output.Printer, k waitedKey, revision uint64) error {
	for {
		value, info, err := k.next(ctx, revision)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		revision = info.Revision

		switch {
		case out.ForPrograms():
			err = out.EncodeStreamed(out.Stdout, keyValue(info, value))
		case info.Revision == 0:
			_, err = output.Printf(out.Stderr, "%s does not exist\n", k.String())
		case output.IsTerminal(out.Stdout):
			_, err = out.Stdout.Write(append(value, '\n'))
		default:
			_, err = out.DataOut().Write(append(value, '\n'))
		}
		if err != nil {
			return err
		}
	}
}

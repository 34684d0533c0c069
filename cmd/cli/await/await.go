// Package await is --wait: it blocks on the server until a change has taken effect.
package await

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/internal/input/units"
)

// A command whose work ends or stalls by itself, such as a rollout, makes ToEnd the default value of its --wait.
// It stands for the duration NoTimeLimit.
const (
	ToEnd       = "end"
	NoTimeLimit = 100 * 365 * 24 * time.Hour
)

// Flag adds --wait[=TIME] to a command, and returns its value, which is 0 without the flag. until completes the help's
// sentence "wait until".
func Flag(c *cobra.Command, until string) *time.Duration {
	span := new(time.Duration)
	FlagVar(c, span, until)
	return span
}

// FlagVar is [Flag] for an existing variable. A wrong time is refused with the other flags, before any write.
func FlagVar(c *cobra.Command, span *time.Duration, until string) {
	c.Flags().Func("wait", "wait until "+until+"; exit with code 3 if that takes longer than `time`", func(text string) error {
		if text == ToEnd && c.Flags().Lookup("wait").NoOptDefVal == ToEnd {
			*span = NoTimeLimit
			return nil
		}

		d, err := units.ParseDuration(text)
		if err != nil || d <= 0 {
			return errors.New("must be a duration such as 30s")
		}
		*span = d
		return nil
	})
	c.Flags().Lookup("wait").NoOptDefVal = "60s"
}

// JoinFlag rewrites "--wait 30s" as "--wait=30s". The flag's value is optional, so cobra would take 30s for an argument.
func JoinFlag(args []string) []string {
	out := slices.Clone(args)
	for i := 0; i+1 < len(out) && out[i] != "--"; i++ {
		if d, err := units.ParseDuration(out[i+1]); out[i] == "--wait" && err == nil && d > 0 {
			out = slices.Replace(out, i, i+2, "--wait="+out[i+1])
		}
	}
	return out
}

// Until reads a value after each change until done reports true, for at most span. It ignores states older than index,
// which is that of the command's own write. describe describes the value, for a terminal's progress line and for a timeout's error.
func Until[T any](ctx context.Context, out *output.Printer, span time.Duration, index uint64,
	read func(context.Context, ...client.Option) (*T, error), done func(*T) bool, describe func(*T) string,
) error {
	ctx, cancel := context.WithTimeout(ctx, span)
	defer cancel()
	last := ""
	_, err := client.WaitFor(ctx, index, read, func(v *T) bool {
		text := describe(v)
		if text != last {
			out.Progress("%s", text)
		}
		last = text
		return done(v)
	})
	out.Progress("")
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return &client.Problem{
			Title: "Timeout", Code: client.CodeTimeout, Detail: fmt.Sprintf("timed out after %s: %s", span, last),
			Hint: "the change continues in the background; only this command stopped waiting",
		}
	}
	return err
}

// Gone waits until read reports that a resource no longer exists. It returns at once if span is 0.
func Gone[T any](ctx context.Context, out *output.Printer, span time.Duration, what string, index uint64,
	read func(context.Context, ...client.Option) (*T, error),
) error {
	if span == 0 {
		return nil
	}
	never := func(*T) bool { return false }
	err := Until(ctx, out, span, index, read, never, func(*T) string { return what + " still exists" })
	return command.IgnoreNotFound(err)
}

package durablecmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// workKind has the repairs of a kind of work of which a key can have many.
type workKind struct {
	noun           string
	retry, discard durablekeys.Action
}

var workKinds = map[string]workKind{
	durablekeys.KindMessage: {"message", durablekeys.RetryMessages, durablekeys.DiscardMessages},
	durablekeys.KindTask:    {"task", durablekeys.RetryTasks, durablekeys.DiscardTasks},
	durablekeys.KindClose:   {"closing turn", durablekeys.RetryClosings, durablekeys.DiscardClosings},
}

// kindFlag adds --kind, whose value goes to name.
func kindFlag(cmd *cobra.Command, name *string) {
	cmd.Flags().StringVar(name, "kind", durablekeys.KindMessage, "the kind of work: message, task (with results) or close (the closing turns of listeners)")
}

func workKindOf(name string) (workKind, error) {
	kind, exists := workKinds[name]
	if !exists {
		return kind, exit.Usagef("--kind must be message, task or close, not %q", name).WithHint("for an alarm, use `paceline durable ring` or `paceline durable cancel`")
	}
	return kind, nil
}

func durableRetry(env *command.Env) *cobra.Command {
	var kind string
	cmd := retryVerb(env, "retry", "Deliver the failing messages or other work of a durable key",
		"paceline durable retry bank anna\npaceline durable retry chat lobby --kind close", &kind)
	kindFlag(cmd, &kind)
	return cmd
}

func durableRetryTasks(env *command.Env) *cobra.Command {
	return retryVerb(env, "retry-tasks", "Try the failing tasks and results of a durable key", "paceline durable retry-tasks shop order-17", new(durablekeys.KindTask))
}

// retryVerb makes a command that retries a kind of work, which a flag may set.
func retryVerb(env *command.Env, name, short, example string, kindName *string) *cobra.Command {
	cmd := env.Verb(name+" GROUP KEY", short+" now, also if they are parked", example, command.Exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			kind, err := workKindOf(*kindName)
			if err != nil {
				return err
			}

			noun := "failing " + kind.noun
			count, err := applyToAll(ctx, c, args[0], changeOf(args[1], kind.retry), noun)
			if err != nil {
				return err
			}
			if count == 0 && *kindName == durablekeys.KindMessage {
				env.Out.Notef("for the key's tasks, add --kind task; for its closing turns, --kind close; for its alarm, use `paceline durable ring`")
			}
			return env.Out.Say("made %s due", format.Count(count, noun))
		})
	return env.Complete(cmd, durableGroupNames, durableKeyNames)
}

// repairWork makes a change of a key's work, and prints how much it has reached.
func repairWork(ctx context.Context, out *output.Printer, c *client.Client, group string, change client.DurableChange, outcome, noun string) error {
	count, err := applyToAll(ctx, c, group, change, noun)
	if err != nil {
		return err
	}
	return out.Say(outcome, format.Count(count, noun))
}

// maxRounds bounds the changes for one key, whose program may keep sending. It is enough for the fullest outbox.
const maxRounds = 10_000

// applyToAll repeats a change until it has reached all work that it selects, and returns how much that was.
func applyToAll(ctx context.Context, c *client.Client, group string, change client.DurableChange, noun string) (count int, err error) {
	for range maxRounds {
		result, err := apply(ctx, c, group, change)
		count += result.Messages
		if err != nil || !result.HasMore {
			return count, err
		}
	}
	return count, fmt.Errorf("stopped after %s, because more keep coming", format.Count(count, noun))
}

func failuresCell(out *output.Printer, failures int, lastError string, nextTry time.Time) string {
	if failures == 0 {
		return ""
	}
	return fmt.Sprintf("%d %s", failures, describeLastFailure(out, lastError, nextTry))
}

// describeLastFailure returns an error with the time of the next try. Parked work gets no try then, so it has no time.
func describeLastFailure(out *output.Printer, lastError string, nextTry time.Time) string {
	if isParked(lastError) {
		return "(" + lastError + ")"
	}
	return fmt.Sprintf("(%s), next try %s", lastError, out.Relative(nextTry))
}

func isParked(lastError string) bool {
	return lastError == durablekeys.DescribeFailure(durablekeys.StatusParked)
}

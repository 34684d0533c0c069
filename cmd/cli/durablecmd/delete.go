package durablecmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func durableDelete(env *command.Env) *cobra.Command {
	var condition func() *uint64
	var discards bool
	many := prefixDeletion{env: env}
	var cmd *cobra.Command
	cmd = env.Verb("delete GROUP [KEY]", "Delete all values and the alarm of a durable key, or of all keys with a prefix",
		"paceline durable delete bank anna\npaceline durable delete bank anna --discard-messages\npaceline durable delete bank --prefix test- --dry-run", command.Args(checkDeleteArgs),
		func(ctx context.Context, c *client.Client, args []string) error {
			if cmd.Flags().Changed("prefix") {
				return many.run(ctx, c, args[0])
			}
			if discards && condition() != nil {
				return exit.Usagef("--discard-messages cannot be used with --if-revision, because messages have no revision")
			}

			removed, err := deleteKey(ctx, c, args[0], args[1], durablekeys.Delete, condition(), discards)
			if err != nil {
				return err
			}
			return removed.print(env.Out, removed.describeKey(output.Abbreviate(args[1])))
		})
	cmd.Long = cmd.Short + `.

It prints how much it has removed. A repeated request then gets only the status of its first response. A later request
or message can create the key again.

With --prefix, it lists the keys and asks for confirmation. It leaves a key alone that is written after that listing, or
has waiting messages, and fails if any key with the prefix remains. It does not find keys without values or an alarm,
so delete those by name to erase their receipts and close their listeners.`
	condition = conditionFlag(cmd)
	cmd.Flags().BoolVar(&discards, "discard-messages", false, "first discard the waiting messages that the key has sent; by default they make the command fail")
	cmd.Flags().StringVar(&many.prefix, "prefix", "", "delete all keys with this prefix")
	cmd.Flags().BoolVar(&many.isDryRun, "dry-run", false, "with --prefix: delete nothing, and list the keys")
	cmd.Flags().BoolVarP(&many.yes, "yes", "y", false, "with --prefix: do not ask for confirmation")
	return env.Complete(cmd, durableGroupNames, durableKeyNames)
}

// checkDeleteArgs accepts either a key or a prefix, each with its own flags.
func checkDeleteArgs(cmd *cobra.Command, args []string) error {
	hasPrefix := cmd.Flags().Changed("prefix")
	flagOfKey := command.FirstGiven(cmd, "if-revision", "discard-messages")
	switch {
	case !hasPrefix && cmd.Flags().Changed("dry-run"):
		return exit.Usagef("--dry-run needs --prefix").WithHint("paceline durable get shows one key")
	case !hasPrefix:
		return command.Exactly(2)(cmd, args)
	case cmd.Flag("prefix").Value.String() == "": // an unset variable must not select all keys
		return exit.Usagef("--prefix is empty")
	case len(args) > 1:
		return exit.Usagef("give either KEY or --prefix")
	case flagOfKey != "":
		return exit.Usagef("--%s is for one key, and cannot be used with --prefix", flagOfKey)
	}
	return command.Exactly(1)(cmd, args)
}

// removal is what deletions have removed.
type removal struct {
	Keys     int `json:"keys"`
	Values   int `json:"values"`
	Bytes    int `json:"bytes"`
	Alarms   int `json:"alarms"`
	Messages int `json:"discardedMessages"`
	// IsUncounted says that a key was deleted whose values, bytes and alarm are not in the counts.
	IsUncounted bool `json:"uncounted,omitempty"`
	// IsPaused says that the key stays paused.
	IsPaused bool `json:"paused,omitempty"`
}

func (r *removal) add(k *client.DurableKey) {
	if k.Count == 0 && k.Alarm == nil {
		return
	}

	r.Keys++
	r.Values += k.Count
	r.Bytes += k.Bytes
	if k.Alarm != nil {
		r.Alarms++
	}
}

func (r removal) contents() string {
	return fmt.Sprintf("%s (%s) and %s", format.Count(r.Values, "value"), format.Count(r.Bytes, "byte"), format.Count(r.Alarms, "alarm"))
}

func (r removal) describeKeys() string { return format.Count(r.Keys, "key") + " with " + r.contents() }

func (r removal) describeKey(key string) string {
	var parts []string
	switch {
	case r.IsUncounted:
		parts = append(parts, "deleted key "+key+", whose values could not be counted")
	case r.Keys == 0:
		parts = append(parts, "key "+key+" had no values and no alarm")
	default:
		parts = append(parts, "deleted key "+key+" with "+r.contents())
	}

	if r.Messages > 0 {
		parts = append(parts, "discarded "+format.Count(r.Messages, "message"))
	}
	if r.IsPaused {
		parts = append(parts, "it stays paused, and its name stays stored, until `paceline durable resume`")
	}
	return strings.Join(parts, "; ")
}

// print writes a sentence, and for programs also the counts.
func (r removal) print(out *output.Printer, sentence string) error {
	if !out.ForPrograms() {
		return out.Say("%s", sentence)
	}
	return out.Encode(struct {
		client.Done
		removal
	}{client.Done{Message: sentence}, r})
}

// countedDeletions is how often a key is read and then deleted at that revision, before it is deleted without a count.
const countedDeletions = 5

// deleteKey deletes a key whole, and succeeds if it does not exist. With discards, its waiting messages go first.
func deleteKey(ctx context.Context, c *client.Client, group, key string, action durablekeys.Action, ifRevision *uint64, discards bool) (r removal, err error) {
	if discards {
		if r.Messages, err = applyToAll(ctx, c, group, changeOf(key, durablekeys.DiscardMessages), "message"); err != nil {
			return r, err
		}
	}

	for range countedDeletions {
		before, err := summaryOf(ctx, c, group, key)
		if err != nil || (ifRevision != nil && *ifRevision != before.Revision) {
			break // the deletion itself reports a failure, and a damaged key must stay deletable
		}

		r.IsPaused = before.Paused
		err = deleteIf(ctx, c, group, key, action, &before.Revision)
		if client.CodeOf(err) != fsm.StaleRevision {
			r.add(before)
			return r, err
		}
	}

	r.Keys, r.IsUncounted = 1, true
	return r, deleteIf(ctx, c, group, key, action, ifRevision)
}

// summaryOf returns a key without its values. One that does not exist has the revision 0.
func summaryOf(ctx context.Context, c *client.Client, group, key string) (*client.DurableKey, error) {
	state, err := c.GetDurableKey(ctx, group, key, "", client.WithLimit(1))
	if err != nil {
		return &client.DurableKey{}, command.IgnoreNotFound(err)
	}
	return &state.DurableKey, nil
}

func deleteIf(ctx context.Context, c *client.Client, group, key string, action durablekeys.Action, ifRevision *uint64) error {
	change := changeOf(key, action)
	change.IfRevision = ifRevision
	result, err := apply(ctx, c, group, change)
	switch {
	case client.CodeOf(err) != fsm.Conflict:
	case strings.Contains(result.Problem.Detail, "unfinished tasks"):
		operands := group + " " + output.ShellWord(key)
		result.Problem.Hint = "see them with `paceline durable tasks " + operands + "`; wait until they have ended, or run `paceline durable cancel-tasks " + operands + " --all --discard`"
	default:
		result.Problem.Hint = "see them with `paceline durable messages`; wait until they are delivered, or add --discard-messages"
	}
	return err
}

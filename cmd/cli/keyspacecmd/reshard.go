package keyspacecmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

const reshardHelp = `Change a keyspace's layout while it serves: its number of shards, its ranges, its directory or its strategy.

Hash shards are usually split in place from a power of two to a higher one, of at least 16. Otherwise the nodes copy the
shards that change, catch up, and switch to the new layout; writes pause only for the switch. The command follows that
to its end. If it is interrupted, the reshard continues; repeat the command to follow it again.

If instances own the shards, a count that is not a power of two gets a warning first, and in a terminal a question.

The file has any of the fields strategy, shards, splits and directory, or is a whole keyspace document, of which only
these are used. What is omitted stays as it is; splits and directory replace all present ones. In a whole document,
empty ones count as omitted, as they do for apply.

Exit codes: 1 if the reshard was aborted or does not fit on the nodes, 3 if --wait is over first, 5 if another one is under way.`

const reshardExamples = `paceline keyspace reshard orders --shards 20 --dry-run
paceline keyspace reshard orders --shards 4096
paceline keyspace reshard events --split 2027-01
paceline keyspace reshard tenants --entry 'acme:*=3'
paceline keyspace reshard events -f ranges.yaml --no-wait
paceline keyspace reshard events --abort`

// reshardOptions are the flags of `keyspace reshard`.
type reshardOptions struct {
	layout                layoutFlags
	dryRun, abort, noWait bool
	yes                   bool
	wait                  *time.Duration
}

func keyspaceReshard(env *command.Env) *cobra.Command {
	var o reshardOptions
	var cmd *cobra.Command
	cmd = env.Verb("reshard NAME", "Change a keyspace's shards, ranges or directory, without downtime", reshardExamples, command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := o.check(cmd); err != nil {
				return exit.AsUsage(cmd, err)
			}
			if o.abort {
				return abortReshard(ctx, env.Out, c, args[0])
			}

			req, err := o.layout.request(ctx, env, c, cmd, args[0])
			if err != nil {
				return err
			}
			if o.dryRun {
				return req.origin.Locate(cmd, previewReshard(ctx, env.Out, c, req))
			}
			return req.origin.Locate(cmd, runReshard(ctx, env, c, req, o))
		})
	cmd.Long = reshardHelp

	o.layout.add(cmd)
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "show the shards, keys and bytes that would move, and the memory needed")
	cmd.Flags().BoolVar(&o.abort, "abort", false, "stop the reshard that is under way, and delete what it has copied")
	cmd.Flags().BoolVar(&o.noWait, "no-wait", false, "return once the reshard has begun")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "do not ask before a layout for which applications may need rebuilding")
	o.wait = await.Flag(cmd, "all shards have also settled on their nodes")
	return env.Complete(cmd, keyspaceNames)
}

func (o *reshardOptions) check(cmd *cobra.Command) error {
	hasLayout := o.layout.given(cmd)
	waits := *o.wait > 0
	switch {
	case o.abort && (hasLayout || o.dryRun || o.noWait || waits):
		return exit.Usagef("--abort takes only the keyspace")
	case !o.abort && !hasLayout:
		return &exit.UsageError{Text: "--shards is required, or another description of the new layout", Hint: "use --shards, --split, --splits, --entry, --strategy or -f"}
	case o.noWait && waits:
		return exit.Usagef("--wait cannot be used with --no-wait")
	case o.dryRun && (o.noWait || waits):
		return exit.Usagef("--dry-run starts nothing to wait for")
	}
	return nil
}

// previewReshard prints the plan of a reshard for --dry-run, and fails if the cluster would refuse the reshard.
func previewReshard(ctx context.Context, out *output.Printer, c *client.Client, req *layoutRequest) error {
	var plan client.ReshardPlan
	if err := req.send(ctx, c, "/reshard/plan", &plan); err != nil {
		return err
	}

	var err error
	if out.ForPrograms() {
		err = out.Encode(plan)
	} else {
		err = out.Say("resharding keyspace %s to %s by %s %s", plan.Keyspace, format.Count(plan.To.Shards, "shard"), plan.To.Strategy, plan.Explanation)
		showLayoutChanges(out, &plan)
		out.Warn(plan.Warnings)
	}
	if err != nil || plan.Refusal == "" {
		return err
	}
	return &client.Problem{Title: "Refused", Code: fsm.OutOfMemory, Detail: "the reshard would be refused: " + plan.Refusal, Hint: plan.Hint}
}

// confirmLayout prints the warnings about a requested layout. In a terminal it also asks for confirmation, unless the present layout
// has a warning too. It leaves validation to the node.
func confirmLayout(ctx context.Context, env *command.Env, c *client.Client, req *layoutRequest, isConfirmed bool) error {
	k, err := c.GetKeyspace(ctx, req.keyspace, command.Strong)
	if err != nil {
		return err
	}

	warnings := req.warningsFor(k)
	env.Out.Warn(warnings)

	isNewWarning := len(warnings) > 0 && len(k.Warnings()) == 0 && !k.IsResharding()
	if isNewWarning && !isConfirmed && env.In.CanPrompt() {
		return env.In.PromptFor(ctx, k.Name)
	}
	return nil
}

// runReshard starts a reshard and follows it, unless --no-wait is set. With --wait, it also waits until the shards have settled.
func runReshard(ctx context.Context, env *command.Env, c *client.Client, req *layoutRequest, o reshardOptions) error {
	if err := confirmLayout(ctx, env, c, req, o.yes); err != nil {
		return err
	}

	var k fsm.Keyspace
	var meta client.Meta
	if err := req.send(ctx, c, "/reshard", &k, client.Capture(&meta)); err != nil {
		return err
	}

	if k.IsResharding() && o.noWait {
		st := &client.ReshardStatus{Keyspace: k.Name, Generation: k.Reshard.Generation, State: k.Reshard.State, Shards: k.Reshard.To.Shards, StartedAt: k.Reshard.StartedAt}
		return sayWithStatus(env.Out, st, "keyspace %s is being resharded to %s; follow it with: paceline keyspace status %[1]s --watch", k.Name, format.Count(st.Shards, "shard"))
	}

	var ended *client.ReshardStatus
	if k.IsResharding() {
		w := &reshardWatch{out: env.Out, c: c, keyspace: k.Name, generation: k.Reshard.Generation, copies: k.IsStored(), index: meta.Index}
		if err := w.run(ctx, cmp.Or(*o.wait, await.NoTimeLimit)); err != nil {
			return err
		}
		ended, meta.Index = w.status, w.index
	}

	if *o.wait > 0 { // the shards are served already, but some may still move to balance the nodes
		isSettled := func(st *client.KeyspaceStatus) bool { return st.Settled+st.Owned == st.Shards }
		if err := await.Until(ctx, env.Out, *o.wait, meta.Index, command.ReaderOf(c.KeyspaceStatus, k.Name), isSettled, describePlacement); err != nil {
			return err
		}
	}

	if ended == nil {
		return env.Out.Say("keyspace %s has %s", k.Name, format.Count(k.Shards, "shard"))
	}
	return sayWithStatus(env.Out, ended, "keyspace %s has %s: %s", k.Name, format.Count(ended.Shards, "shard"), ended.Explanation)
}

func abortReshard(ctx context.Context, out *output.Printer, c *client.Client, name string) error {
	k, err := c.AbortReshard(ctx, name)
	switch {
	case err != nil:
		return err
	case k.Reshard == nil:
		return fsm.Errorf(fsm.Conflict, "keyspace", name, "is not being resharded")
	case k.Reshard.State == fsm.ReshardSwitched:
		return fsm.Errorf(fsm.Conflict, "keyspace", name, "is not being resharded; its last reshard has switched to the new layout").
			WithHint("to undo that, reshard it to the old layout")
	}
	return out.Say("the reshard of keyspace %s is aborted; it keeps its %s", name, format.Count(k.Shards, "shard"))
}

// maxLayoutChanges is how many boundaries or entries a line of a dry run names.
const maxLayoutChanges = 5

// showLayoutChanges prints how a reshard changes the strategy, the boundaries and the entries.
func showLayoutChanges(out *output.Printer, plan *client.ReshardPlan) {
	if !out.ForPeople() || plan.Method == client.ReshardNothing {
		return
	}

	from, to := plan.From, plan.To
	if from.Strategy != to.Strategy {
		_, _ = output.Printf(out.Stdout, "  changes the strategy from %s to %s\n", from.Strategy, to.Strategy)
	}

	showLayoutChange(out, "adds", "boundary", "boundaries", missingFrom(quotedSplits(from), quotedSplits(to)))
	showLayoutChange(out, "removes", "boundary", "boundaries", missingFrom(quotedSplits(to), quotedSplits(from)))
	showLayoutChange(out, "adds", "entry", "entries", missingFrom(quotedEntries(from), quotedEntries(to)))
	showLayoutChange(out, "removes", "entry", "entries", missingFrom(quotedEntries(to), quotedEntries(from)))
}

// showLayoutChange prints a line such as `adds 2 boundaries: "g", "p"`, unless there are no items.
func showLayoutChange(out *output.Printer, verb, singular, plural string, items []string) {
	if len(items) == 0 {
		return
	}

	noun := plural
	if len(items) == 1 {
		noun = singular
	}

	list := strings.Join(items[:min(len(items), maxLayoutChanges)], ", ")
	if len(items) > maxLayoutChanges {
		list += fmt.Sprintf(" and %d more", len(items)-maxLayoutChanges)
	}
	_, _ = output.Printf(out.Stdout, "  %s %d %s: %s\n", verb, len(items), noun, list)
}

// quotedSplits returns the boundaries in quotes, which expose commas, spaces and unprintable characters.
func quotedSplits(l fsm.Layout) (list []string) {
	for _, key := range l.Splits {
		list = append(list, fmt.Sprintf("%q", key))
	}
	return list
}

// quotedEntries returns a directory's entries as "key"=shard. An entry that moves to another shard so shows as removed and added.
func quotedEntries(l fsm.Layout) (list []string) {
	for _, key := range slices.Sorted(maps.Keys(l.Directory)) {
		list = append(list, fmt.Sprintf("%q=%d", key, l.Directory[key]))
	}
	return list
}

// missingFrom returns, in their order, the items that a list lacks.
func missingFrom(list, items []string) []string {
	isListed := make(map[string]bool, len(list))
	for _, item := range list {
		isListed[item] = true
	}
	return slices.DeleteFunc(slices.Clone(items), func(item string) bool { return isListed[item] })
}

package cli

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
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

Exit codes: 1 if the reshard was aborted or does not fit in memory, 3 if --wait is over first, 5 if another one is under way.`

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

func keyspaceReshard(a *app) *cobra.Command {
	var o reshardOptions
	var cmd *cobra.Command
	cmd = a.verb("reshard NAME", "Change a keyspace's shards, ranges or directory, without downtime", reshardExamples, exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := o.check(cmd); err != nil {
				return usage(cmd, err)
			}
			if o.abort {
				return a.abortReshard(ctx, c, args[0])
			}

			req, err := o.layout.request(ctx, a, c, cmd, args[0])
			if err != nil {
				return err
			}
			if o.dryRun {
				return req.explain(cmd, a.previewReshard(ctx, c, req))
			}
			return req.explain(cmd, a.reshard(ctx, c, req, o))
		})
	cmd.Long = reshardHelp

	o.layout.add(cmd)
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "show the shards, keys and bytes that would move, and the memory needed")
	cmd.Flags().BoolVar(&o.abort, "abort", false, "stop the reshard that is under way, and delete what it has copied")
	cmd.Flags().BoolVar(&o.noWait, "no-wait", false, "return once the reshard has begun")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "do not ask before a layout for which applications may need rebuilding")
	o.wait = waitFlag(cmd, "all shards have also settled on their nodes")
	return a.live(cmd, keyspaceNames)
}

func (o *reshardOptions) check(cmd *cobra.Command) error {
	hasLayout := o.layout.given(cmd)
	waits := *o.wait > 0
	switch {
	case o.abort && (hasLayout || o.dryRun || o.noWait || waits):
		return usagef("--abort takes only the keyspace")
	case !o.abort && !hasLayout:
		return &usageError{text: "--shards is required, or another description of the new layout", hint: "use --shards, --split, --splits, --entry, --strategy or -f"}
	case o.noWait && waits:
		return usagef("--wait cannot be used with --no-wait")
	case o.dryRun && (o.noWait || waits):
		return usagef("--dry-run starts nothing to wait for")
	}
	return nil
}

func (a *app) previewReshard(ctx context.Context, c *client.Client, req *layoutRequest) error {
	var plan client.ReshardPlan
	if err := req.send(ctx, c, "/reshard/plan", &plan); err != nil {
		return err
	}

	var err error
	if a.forPrograms() {
		err = a.encodeLine(a.Out, plan)
	} else {
		err = a.said("resharding keyspace %s to %s by %s %s", plan.Keyspace, format.Count(plan.To.Shards, "shard"), plan.To.Strategy, plan.Explanation)
		a.showLayoutChanges(&plan)
		a.printWarnings(plan.Warnings)
	}
	if err != nil || plan.Refusal == "" {
		return err
	}
	return &client.Problem{Title: "Refused", Code: fsm.OutOfMemory, Detail: "the reshard would be refused: " + plan.Refusal, Hint: plan.Hint}
}

// confirmLayout prints the warnings of a layout before the keyspace gets it. In a terminal it asks, unless the present
// layout has a warning too. The node reports what is wrong with a request.
func (a *app) confirmLayout(ctx context.Context, c *client.Client, req *layoutRequest, isConfirmed bool) error {
	k, err := c.GetKeyspace(ctx, req.keyspace, strong)
	if err != nil {
		return err
	}

	warnings := req.warningsFor(k)
	a.printWarnings(warnings)

	isNews := len(warnings) > 0 && len(k.Warnings()) == 0 && !k.IsResharding()
	if isNews && !isConfirmed && a.canPrompt() {
		return a.promptFor(ctx, k.Name)
	}
	return nil
}

func (a *app) reshard(ctx context.Context, c *client.Client, req *layoutRequest, o reshardOptions) error {
	if err := a.confirmLayout(ctx, c, req, o.yes); err != nil {
		return err
	}

	var k fsm.Keyspace
	var meta client.Meta
	if err := req.send(ctx, c, "/reshard", &k, client.Capture(&meta)); err != nil {
		return err
	}

	if k.IsResharding() && o.noWait {
		st := &client.ReshardStatus{Keyspace: k.Name, Generation: k.Reshard.Generation, State: k.Reshard.State, Shards: k.Reshard.To.Shards, StartedAt: k.Reshard.StartedAt}
		return a.saidOfReshard(st, "keyspace %s is being resharded to %s; follow it with: paceline keyspace status %[1]s --watch", k.Name, format.Count(st.Shards, "shard"))
	}

	var ended *client.ReshardStatus
	if k.IsResharding() {
		w := &reshardWatch{app: a, c: c, keyspace: k.Name, generation: k.Reshard.Generation, copies: k.Owners == "", index: meta.Index}
		if err := w.run(ctx, cmp.Or(*o.wait, noTimeLimit)); err != nil {
			return err
		}
		ended, meta.Index = w.status, w.index
	}

	if *o.wait > 0 { // the shards are served already; some may move, to be as many on each node
		isSettled := func(st *client.KeyspaceStatus) bool { return st.Settled+st.Owned == st.Shards }
		if err := await(ctx, a, *o.wait, meta.Index, readerOf(c.KeyspaceStatus, k.Name), isSettled, placed); err != nil {
			return err
		}
	}

	if ended == nil {
		return a.said("keyspace %s has %s", k.Name, format.Count(k.Shards, "shard"))
	}
	return a.saidOfReshard(ended, "keyspace %s has %s: %s", k.Name, format.Count(ended.Shards, "shard"), ended.Explanation)
}

func (a *app) abortReshard(ctx context.Context, c *client.Client, name string) error {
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
	return a.said("the reshard of keyspace %s is aborted; it keeps its %s", name, format.Count(k.Shards, "shard"))
}

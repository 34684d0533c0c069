package cli

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

const shardPinHelp = `Pin a shard of a keyspace with owners to a healthy instance, whose ID may be shortened.

The present owner releases the shard as in any other move. The pin ends when the instance drains or terminates, when
a reshard switches, and when a snapshot is restored. To keep the instance at a scale-in, use paceline instance protect.`

func shardPin(a *app) *cobra.Command {
	var cmd *cobra.Command
	var wait *time.Duration
	cmd = a.verb("pin KEYSPACE SHARD INSTANCE", "Pin a shard to an instance", "paceline shard pin orders 17 Q2XK4M --wait", exactly(3),
		func(ctx context.Context, c *client.Client, args []string) error {
			n, err := shardNumber(args[0], args[1])
			if err != nil {
				return err
			}
			instance, err := wholeID(ctx, c, args[2])
			if err != nil {
				return err
			}

			var meta client.Meta
			opts := append(generationCondition(cmd), client.Capture(&meta))
			shard, err := c.PinShard(ctx, args[0], n, client.PinRequest{Instance: instance}, opts...)
			if err == nil && *wait > 0 {
				shard, err = a.awaitHandover(ctx, c, shard, *wait, meta.Index)
			}
			if err != nil {
				return err
			}
			return showOne(a, a.Out, shardView, shard)
		})
	cmd.Long = shardPinHelp

	addGenerationFlag(cmd)
	wait = waitFlag(cmd, "the instance owns the shard")
	return a.live(cmd, keyspaceNames, shardNumbers, instanceIDs)
}

// awaitHandover returns a shard once the instance that it was pinned to owns it.
func (a *app) awaitHandover(ctx context.Context, c *client.Client, pinned *fsm.ShardView, limit time.Duration, index uint64) (*fsm.ShardView, error) {
	var last *fsm.ShardView
	read := func(ctx context.Context, opts ...client.Option) (*fsm.ShardView, error) {
		return c.GetShard(ctx, pinned.Keyspace, pinned.Shard, opts...)
	}
	isOver := func(s *fsm.ShardView) bool {
		last = s
		return s.Owner == pinned.Pin || s.Pin != pinned.Pin
	}
	progress := func(s *fsm.ShardView) string {
		return fmt.Sprintf("shard %d has not been handed over to instance %s yet", s.Shard, pinned.Pin)
	}
	if err := await(ctx, a, limit, index, read, isOver, progress); err != nil {
		return nil, err
	}

	if last.Pin != pinned.Pin {
		return nil, fsm.Errorf(fsm.Conflict, "shard", strconv.Itoa(last.Shard), "is no longer pinned to instance %s", pinned.Pin).
			WithHint("the instance is stopping, the keyspace was resharded, or the pin was changed; see `paceline events`")
	}
	return last, nil
}

func shardUnpin(a *app) *cobra.Command {
	var cmd *cobra.Command
	cmd = a.verb("unpin KEYSPACE SHARD", "Remove a shard's pin, so that it is placed like any other", "paceline shard unpin orders 17", exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			n, err := shardNumber(args[0], args[1])
			if err != nil {
				return err
			}

			if err := c.UnpinShard(ctx, args[0], n, generationCondition(cmd)...); err != nil {
				return err
			}
			return a.said("shard %d of keyspace %s is unpinned", n, args[0])
		})

	addGenerationFlag(cmd)
	return a.live(cmd, keyspaceNames, shardNumbers)
}

func shardNumber(keyspace, typed string) (int, error) {
	n, err := strconv.Atoi(typed)
	if err != nil {
		return 0, &usageError{text: fmt.Sprintf("the shard must be a number, not %q", typed), hint: "to find a key's shard: paceline keyspace lookup " + keyspace + " KEY"}
	}
	return n, nil
}

func addGenerationFlag(cmd *cobra.Command) {
	cmd.Flags().Uint64("if-generation", 0, "fail unless the keyspace has this generation, which is 0 until a reshard renumbers its shards")
}

func generationCondition(cmd *cobra.Command) []client.Option {
	if !cmd.Flags().Changed("if-generation") {
		return nil
	}

	generation, _ := cmd.Flags().GetUint64("if-generation")
	return []client.Option{client.IfGeneration(generation)}
}

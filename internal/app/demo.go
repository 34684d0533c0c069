package app

import (
	"context"
	"net/http"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/cli"
	"github.com/pacelinehq/paceline/internal/demo"
)

func demoCommand() *cobra.Command {
	var o demo.Options
	var ui, noOpen bool
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run and time a scripted failover",
		Long: `Start three nodes as three processes on free loopback ports, declare a group of
the sample application, drive real load at it, kill the leader with SIGKILL, and
show the next leader carry on. Everything printed was measured. The demo ends by
itself within 90 seconds, leaves nothing running, and fails if anything of what
it tells did not happen.

With --ui the story is told in the browser, beside the live cluster. It waits
for you to kill the leader, and keeps the cluster until you end it.`,
		Example: "  paceline demo\n  paceline demo --ui\n  paceline demo shards\n  paceline demo locks",
		Args:    cli.NoArgs,
	}
	cmd.RunE = playDemo(&o, func(ctx context.Context, o demo.Options) error {
		if ui || noOpen {
			o.ServeUI = func(c *client.Client, story *http.ServeMux) error {
				_, err := cli.UI{NoOpen: noOpen, Demo: story, Out: o.Out, Err: cmd.ErrOrStderr()}.Start(ctx, c)
				return err
			}
		}
		return demo.Run(ctx, o)
	})
	shards := &cobra.Command{
		Use:   "shards",
		Short: "Add and kill nodes under 100,000 keys, and verify each key",
		Long: `Start three nodes as three processes on free loopback ports, write 100,000 keys,
add a fourth node, kill another one, and read every key, while clients read and
write. Everything printed was measured. The demo takes about a minute, leaves
nothing running, and fails if a key is lost or old.`,
		Example: "  paceline demo shards",
		Args:    cli.NoArgs,
		RunE:    playDemo(&o, demo.RunShards),
	}
	locks := &cobra.Command{
		Use:   "locks",
		Short: "Kill the machine that has a lock: one owner here, two with Redis",
		Long: `Start three nodes as three processes on free loopback ports, take a lock through
the port for clients of Redis, and kill the node that has it. The lock keeps its
owner, its time to live and its fencing number. If redis-server and
redis-sentinel are installed, the same follows with Redis, a replica and
Sentinel, where two clients end up with one lock. The demo takes about 15
seconds, leaves nothing running, and fails if anything of what it tells did not
happen.`,
		Example: "  paceline demo locks",
		Args:    cli.NoArgs,
		RunE:    playDemo(&o, demo.RunLocks),
	}
	cmd.Flags().StringVar(&o.Page, "page", "", "file for the page of the backtest (default: a new one in the temporary directory)")
	cmd.Flags().BoolVar(&ui, "ui", false, "tell the story in the browser, with a button that kills the leader")
	cmd.Flags().BoolVar(&noOpen, "no-open", false, "like --ui, but only print the link")
	cmd.AddCommand(shards, locks)
	cmd.PersistentFlags().StringVar(&o.Dir, "dir", "", "directory for the nodes' data and logs, kept afterwards (default: a temporary one)")
	return cmd
}

func playDemo(o *demo.Options, play func(context.Context, demo.Options) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) (err error) {
		ctx, cancel := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, os.Interrupt)
		defer cancel()
		if o.Binary, err = os.Executable(); err != nil {
			return err
		}
		o.Out = cmd.OutOrStdout()
		return play(ctx, *o)
	}
}

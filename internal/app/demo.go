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
		Long: `Start three node processes on free loopback ports, deploy the sample application,
send it real traffic, kill the leader with SIGKILL, and watch a new leader take
over. Every figure is measured. The demo finishes within 90 seconds, leaves
nothing running, and fails if any step does not go as described.

With --ui the demo runs in the browser, next to a live view of the cluster. It
waits for you to kill the leader, and keeps the cluster running until you stop it.`,
		Example: "  paceline demo\n  paceline demo --ui\n  paceline demo shards\n  paceline demo locks\n  paceline demo fleet",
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
		Short: "Add and kill nodes that hold 100,000 keys, then verify every key",
		Long: `Start three node processes on free loopback ports and write 100,000 keys. While
clients keep reading and writing, add a fourth node and kill another, then read
back every key. Every figure is measured. The demo takes about a minute, leaves
nothing running, and fails if any key is lost or stale.`,
		Example: "  paceline demo shards",
		Args:    cli.NoArgs,
		RunE:    playDemo(&o, demo.RunShards),
	}
	locks := &cobra.Command{
		Use:   "locks",
		Short: "Kill the node that stores a lock, and compare the result with Redis",
		Long: `Start three node processes on free loopback ports, acquire a lock through the
Redis port, and kill the node that stores it. The lock keeps its owner, TTL and
fencing token. If redis-server and redis-sentinel are installed, the demo repeats
this with Redis, a replica and Sentinel, where two clients end up holding the
same lock. The demo takes about 15 seconds, leaves nothing running, and fails if
any step does not go as described.`,
		Example: "  paceline demo locks",
		Args:    cli.NoArgs,
		RunE:    playDemo(&o, demo.RunLocks),
	}
	fleet := &cobra.Command{
		Use:   "fleet",
		Short: "Grow a cluster from 3 to 6 nodes and back as its load changes",
		Long: `Start three node processes on free loopback ports, with a node pool whose machines
are further processes. The load rises, the pool adds three nodes, and instances and
shards spread to them. The load falls, and the pool drains and deletes them. The demo
needs Linux, leaves nothing running, and fails if any request fails or any key is lost.`,
		Example: "  paceline demo fleet",
		Args:    cli.NoArgs,
		RunE:    playDemo(&o, demo.RunFleet),
	}
	cmd.Flags().StringVar(&o.Page, "page", "", "file to write the backtest report to (default: a temporary file)")
	cmd.Flags().BoolVar(&ui, "ui", false, "run the demo in the browser, with a button to kill the leader")
	cmd.Flags().BoolVar(&noOpen, "no-open", false, "like --ui, but print the link instead of opening a browser")
	cmd.AddCommand(shards, locks, fleet)
	cmd.PersistentFlags().StringVar(&o.Dir, "dir", "", "directory for the nodes' data and logs, kept after the demo (default: a temporary directory)")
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

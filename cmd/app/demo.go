package app

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/app/demo"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/monitorcmd"
)

func demoCommand() *cobra.Command {
	var o demo.Options
	var ui, noOpen bool
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run and time a scripted failover",
		Long: `Start three node processes on free loopback ports, deploy the sample application,
send it real traffic, kill the leader with SIGKILL, and watch a new leader take
over. The demo shows the scaling group, the shard map, the sticky sessions and
a bank's accounts, before and after the kill, and verifies every key and every
balance. Every figure is measured. It takes about 90 seconds, leaves nothing
running, and fails if any step does not go as described.

With --ui the demo runs in the browser, next to a live view of the cluster. It
waits for you to kill the leader, and keeps the cluster running until you stop it.`,
		Example: "  paceline demo\n  paceline demo --ui\n  paceline demo compose\n  paceline demo shards\n  paceline demo locks\n  paceline demo fleet",
		Args:    command.NoArgs,
	}
	cmd.RunE = playDemo(&o, func(ctx context.Context, o demo.Options) error {
		if ui || noOpen {
			o.ServeUI = func(c *client.Client, story *http.ServeMux) error {
				_, err := monitorcmd.UI{NoOpen: noOpen, Demo: story, Out: o.Out, Err: cmd.ErrOrStderr()}.Start(ctx, c)
				return err
			}
		}
		if err := demo.Run(ctx, o); err != nil {
			return err
		}

		listDemos(cmd)
		return nil
	})
	shards := &cobra.Command{
		Use:   "shards",
		Short: "Add and kill nodes that hold 100,000 keys, then verify every key",
		Long: `Start three node processes on free loopback ports and write 100,000 keys. While
clients keep reading and writing, add a fourth node and kill another, then read
back every key. Every figure is measured. The demo takes about a minute, leaves
nothing running, and fails if any key is lost or stale.`,
		Example: "  paceline demo shards",
		Args:    command.NoArgs,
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
		Args:    command.NoArgs,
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
		Args:    command.NoArgs,
		RunE:    playDemo(&o, demo.RunFleet),
	}
	cmd.Flags().StringVar(&o.Page, "page", "", "file to write the backtest report to (default: a temporary file)")
	cmd.Flags().BoolVar(&ui, "ui", false, "run the demo in the browser, with a button to kill the leader")
	cmd.Flags().BoolVar(&noOpen, "no-open", false, "like --ui, but print the URL instead of opening a browser")
	cmd.AddCommand(composeDemoCommand(&o), shards, locks, fleet)
	cmd.PersistentFlags().StringVar(&o.Dir, "dir", "", "directory for the nodes' data and logs, kept after the demo (default: a temporary directory)")
	return cmd
}

func composeDemoCommand(o *demo.Options) *cobra.Command {
	var file, image string
	cmd := &cobra.Command{
		Use:   "compose",
		Short: "Kill, freeze and partition the leader of three containers (make demo-compose)",
		Long: `Run the failover demo on the containers of docker-compose.yml. The leader is killed,
the next one is frozen, and the third is disconnected from the network. Each time, the
demo compares the scaling group, the shard map and the sticky sessions, and verifies
every key and balance. "make demo-compose" builds the image and runs this command.

The demo needs a Docker engine on this machine. It creates a compose project of its own
on free ports, ignores your .env file, and removes the project at the end. A cluster
that you already have, and its data, are not touched.`,
		Example: "  paceline demo compose\n  paceline demo compose --image paceline:local",
		Args:    command.NoArgs,
		RunE:    playDemo(o, func(ctx context.Context, o demo.Options) error { return demo.RunCompose(ctx, o, file, image) }),
	}
	cmd.Flags().StringVar(&file, "file", "docker-compose.yml", "the repository's compose file")
	cmd.Flags().StringVar(&image, "image", "paceline:demo", "local image that the nodes run")
	return cmd
}

// listDemos names the other demos, with the program as the user has called it.
func listDemos(cmd *cobra.Command) {
	const row = "  %s demo %-8s %s\n"
	out := cmd.OutOrStdout()

	fmt.Fprint(out, "\nMore demos\n")
	fmt.Fprintf(out, row, os.Args[0], "--ui", "Watch this demo in the browser, and kill the leader yourself")
	for _, other := range cmd.Commands() {
		fmt.Fprintf(out, row, os.Args[0], other.Name(), other.Short)
	}
}

func playDemo(o *demo.Options, play func(context.Context, demo.Options) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) (err error) {
		ctx, cancel := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, syscall.SIGHUP, os.Interrupt)
		defer cancel()
		if o.Binary, err = os.Executable(); err != nil {
			return err
		}
		o.Out = cmd.OutOrStdout()
		return play(ctx, *o)
	}
}

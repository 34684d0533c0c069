package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/internal/cli"
	"github.com/pacelinehq/paceline/internal/node"
	"github.com/pacelinehq/paceline/internal/node/config"
	"github.com/pacelinehq/paceline/internal/node/credentials"
)

// stopTimeout bounds an orderly end; after it the process just ends, which is
// safe as well.
const stopTimeout = 20 * time.Second

func agentCommand(version string, added []*config.AddedServer) *cobra.Command {
	cfg := config.Config{Version: version, Added: added}
	var file string
	cmd := &cobra.Command{
		Use:   "agent",
		Short: "Run a node",
		Long: `Run a node of the cluster until SIGTERM or SIGINT.

Every node of a cluster gets the same --bootstrap-expect and --join; there is
no special first one. Stopping is not leaving: a node that stops hands
leadership over, leaves its instances running, and finds them again when it
comes back. "paceline node leave" removes it for good.

Each flag can also be set by an environment variable (--data-dir is
PACELINE_DATA_DIR) or by a key of the same name in the YAML file of --config.
The command line wins over the environment, the environment over the file.
SIGHUP reads the token file again.`,
		Example: `  # three nodes on one machine; the API of the first is where the command line looks
  for i in 7700 7800 7900; do
    paceline agent --name n$i --data-dir data/n$i --port-base $i \
      --bootstrap-expect 3 --join 127.0.0.1:7702,127.0.0.1:7802,127.0.0.1:7902 &
  done
  paceline agent --config /etc/paceline/agent.yaml`,
		Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			file = cmp.Or(file, os.Getenv(config.EnvName("config")))
			if _, err := config.Resolve(cmd.Flags(), os.LookupEnv, file); err != nil {
				return err
			}
			return runAgent(cmd.Context(), cfg, unknownVariables(cmd.Flags(), os.Environ()))
		},
	}
	cfg.Flags(cmd.Flags())
	if len(added) == 0 { // "off" is taken, so that one configuration fits both binaries
		cmd.Flags().Func("xds-addr", "address of the xDS server for gRPC clients; only the binary paceline-xds has one", func(addr string) error {
			if addr == "off" {
				return nil
			}
			return errors.New("this binary has no xDS server; run paceline-xds, which `make build-xds` builds")
		})
	}
	cmd.Flags().StringVar(&file, "config", "", "YAML file with the same keys as the flags")
	return cmd
}

// runAgent runs one node until a signal, ctx or a failure ends it. A node that
// asks for it is started again in its place. Warnings are logged first.
func runAgent(ctx context.Context, cfg config.Config, warnings []string) (err error) {
	if cfg.Logger, err = cfg.NewLogger(); err != nil {
		return err
	}
	for _, w := range warnings {
		cfg.Logger.Warn(w)
	}
	ctx, cancel := signal.NotifyContext(ctx, syscall.SIGTERM, os.Interrupt)
	defer cancel()
	go tuneGC(ctx)
	_ = node.Prioritise() // most nodes may not, and run as any program does
	if err := credentials.AcceptInvitation(ctx, &cfg); err != nil {
		return err
	}
	n, err := node.New(cfg, node.Environment{})
	if err != nil {
		return err
	}
	hup := make(chan os.Signal, 1)
	signal.Notify(hup, syscall.SIGHUP)
	defer signal.Stop(hup)
	if err := n.Start(ctx); err != nil {
		return err
	}
	notify("READY=1")
	for {
		select {
		case <-hup:
			if err := n.Reload(); err != nil {
				fmt.Fprintln(os.Stderr, "paceline: the tokens were not read again, the old ones stay:", err)
			}
		case err := <-n.Failed():
			if !errors.Is(err, node.ErrRestart) {
				return withStop(n, err)
			}
			if n, err = n.Restart(ctx); err != nil {
				return err
			}
		case <-ctx.Done():
			cancel() // a second signal ends the process at once
			notify("STOPPING=1")
			return withStop(n, nil)
		}
	}
}

// withStop ends the node in order and returns the first error.
func withStop(n *node.Node, err error) error {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	if stopErr := n.Stop(ctx); err == nil {
		err = stopErr
	}
	return err
}

package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/credentials"
	"github.com/pacelinehq/paceline/cmd/node/memlimit"
	"github.com/pacelinehq/paceline/cmd/node/privatenet"
	"github.com/pacelinehq/paceline/cmd/node/upgrade"
)

// agentFlagGroups are the headings of the agent's help.
var agentFlagGroups = []command.FlagGroup{
	{Title: "Node", Flags: []string{"config", "name", "zone", "label", "data-dir", "backup-dir", "store-memory", "pressure-after"}},
	{Title: "Cluster", Flags: []string{"join", "bootstrap-expect", "non-voter", "max-voters", "dead-node-grace", "restart-grace", "hold-feature-level", "profile", "raft-log-store"}},
	{Title: "Network", Flags: []string{
		"bind", "advertise", "port-base", "api-addr", "public-api", "peer-addr", "gossip-addr", "redis-addr", "redis-cluster-addr",
	}},
	{Title: "Security", Flags: []string{"cluster-key-file", "token-file", "api-cert", "api-key", "open-api", "allow-host", "insecure"}},
	{Title: "Instance", Flags: []string{"cpu", "memory", "trust-deployers", "allow", "allow-artifacts", "allow-env", "allow-unconfined", "instance-user", "instance-tasks", "instance-address", "allow-public-instances", "instance-ports", "portable-driver"}},
	{Title: "Docker Driver", Flags: []string{"docker", "docker-socket", "docker-allow-image", "docker-allow-network", "docker-allow-root", "docker-max-limit"}},
	{Title: "Webhook Driver", Flags: []string{"webhook-url", "webhook-key-file", "webhook-ca-file"}},
	{Title: "Node Pool", Flags: []string{"pool-command", "pool-download-url"}},
	{Title: "Proxy", Flags: []string{"traffic-addr", "traffic-cert", "traffic-key", "trusted-proxies", "proxy-protocol", "access-log", "shutdown-delay"}},
	{Title: "HTTPS", Flags: []string{"http-addr", "https-addr"}},
	{Title: "Internal Service", Flags: []string{"internal-addr", "keys-port"}},
	{Title: "Service Discovery", Flags: []string{"dns-addr", "dns-domain", "dns-ttl", "xds-addr"}},
	{Title: "Autoscaling", Flags: []string{"evaluation-interval", "prometheus-url", "prometheus-auth-file", "prometheus-ca-file", "prometheus-tenant", "prometheus-tenant-header"}},
	{Title: "Logging and Debugging", Flags: []string{"log-level", "log-format", "debug-addr"}},
}

func agentCommand(version string, added []*config.AddedServer) *cobra.Command {
	cfg := config.Config{Version: version, Added: added, Manual: manual}
	var file string
	cmd := &cobra.Command{
		Use:   "agent",
		Short: "Run a node",
		Long: `Run a node of the cluster until SIGTERM or SIGINT.

Start every founding node with the same --bootstrap-expect and --join; no node
is special. Stopping a node does not remove it from the cluster: it transfers
leadership, leaves its instances running, and adopts them again when it
restarts. To remove a node permanently, use "paceline node leave". To change
its binary without dropping a connection, use "paceline upgrade".

Every flag can also be set with an environment variable (--data-dir becomes
PACELINE_DATA_DIR) or with a key of the same name in the --config YAML file.
Flags override the environment, which overrides the file.
Paths are taken as written: ~ and $HOME are not expanded.
The files of --api-cert, --api-key, --traffic-cert and --traffic-key are reloaded when
they change. SIGHUP reloads them at once, and the token file too.`,
		Example: `  # three nodes on one machine; the CLI connects to the first by default
  for i in 7700 7800 7900; do
    paceline agent --name n$i --data-dir data/n$i --port-base $i --allow-unconfined \
      --bootstrap-expect 3 --join 127.0.0.1:7702,127.0.0.1:7802,127.0.0.1:7902 &
  done
  paceline agent --data-dir /var/lib/paceline --advertise auto --http-addr :80 --https-addr :443
  paceline agent --config /var/lib/paceline/agent.yaml`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			file = cmp.Or(file, os.Getenv(config.EnvName("config")))
			warnings, err := config.Resolve(cmd.Flags(), os.LookupEnv, file)
			if err != nil {
				return err
			}
			cfg.File = file

			if cfg.Network, err = privatenet.Load("/"); err != nil {
				return err
			}
			return runAgent(cmd.Context(), cfg, append(warnings, unknownVariables(cmd.Flags(), os.Environ())...))
		},
	}
	cfg.Flags(cmd.Flags())
	if len(added) == 0 { // "off" is taken, so that one configuration fits both binaries
		cmd.Flags().Func("xds-addr", "address of the xDS server for gRPC clients; requires the paceline-xds binary", func(addr string) error {
			if addr == "off" {
				return nil
			}
			return errors.New("this binary has no xDS server; build paceline-xds with `make build-xds` and run that instead")
		})
	}
	cmd.Flags().DurationVar(&cfg.PressureAfter, "pressure-after", time.Minute,
		"how long this machine may be short of CPU, memory, file descriptors or disk space for Docker before that is a warning; 0 turns these warnings off")
	cmd.Flags().StringVar(&file, "config", "", "YAML configuration file; its keys are the flag names")
	command.GroupFlags(cmd, agentFlagGroups)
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
	predecessor, _ := ctx.Value(predecessorKey{}).(*upgrade.Predecessor)
	p := upgrade.NewProcess(cfg, predecessor)
	if err := p.AwaitTurn(); err != nil {
		return err
	}

	ctx, cancel := signal.NotifyContext(ctx, syscall.SIGTERM, os.Interrupt)
	defer cancel()
	memlimit.Detect().LimitRuntime()
	if cfg.DebugAddr == "" {
		runtime.MemProfileRate = 0 // nobody can read the samples
	}
	go TuneGC(ctx, func() StoreLoad {
		n := p.Node()
		if n == nil {
			return StoreLoad{}
		}
		inMemory, onDisk, isCopying := n.StoreLoad()
		return StoreLoad{Bytes: uint64(inMemory), DiskBytes: uint64(onDisk), IsCopying: isCopying}
	})
	_ = node.Prioritise() // most nodes may not, and run as any program does
	if err := credentials.AcceptInvitation(ctx, &cfg); err != nil {
		return err
	}
	node.AwaitAddress(ctx, cfg)
	if ctx.Err() != nil {
		return nil
	}

	hup := make(chan os.Signal, 1)
	signal.Notify(hup, syscall.SIGHUP)
	defer signal.Stop(hup)
	if err := p.Start(ctx, cfg); err != nil {
		return err
	}
	defer p.Close()
	go reloadOn(ctx, hup, p)

	for {
		n := p.Node()
		select {
		case err := <-n.Failed():
			if !errors.Is(err, node.ErrRestart) {
				return withStop(n, err)
			}
			if err := p.Restart(ctx); err != nil {
				return err
			}
		case call := <-p.Calls():
			if hasEnded, err := p.Upgrade(ctx, call); hasEnded {
				return err
			}
		case <-ctx.Done():
			cancel() // a second signal ends the process at once
			p.Stopping()
			return withStop(n, nil)
		}
	}
}

// reloadOn reads the node's files again at each signal, also while an upgrade waits.
func reloadOn(ctx context.Context, signals <-chan os.Signal, p *upgrade.Process) {
	for {
		select {
		case <-signals:
			if err := p.Reload(); err != nil {
				fmt.Fprintln(os.Stderr, "paceline: cannot reload a file, keeping its previous content:", err)
			}
		case <-ctx.Done():
			return
		}
	}
}

// withStop ends the node in order and returns the first error. Each step of the stop has its own deadline.
func withStop(n *node.Node, err error) error {
	stopErr := n.Stop(context.Background())
	if err != nil {
		return err
	}
	return stopErr
}

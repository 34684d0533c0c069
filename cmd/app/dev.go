package app

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/app/devdir"
	"github.com/pacelinehq/paceline/cmd/app/source"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/credentials"
	"github.com/pacelinehq/paceline/cmd/node/memlimit"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/pool/provider/local"
)

const (
	maxDevNodes   = 8  // so that their ports are within config.PortSpan
	devPortStride = 10 // between the port bases of two nodes
	devHTTPPort   = 44 // from the base; config.HTTPPort is the second node's proxy here
	devReady      = 15 * time.Second
	devPoolDir    = "pool" // beside the nodes
)

type devOptions struct {
	nodes     int
	base      int
	dataDir   string
	backupDir string
	version   string
	allow     []string
	hosts     []string
	docker    bool
	trust     bool
	verbose   bool
	portable  bool
	artifacts bool
	attach    int

	// paths and programs are those of `paceline dev PATH`; programs is nil without a path.
	paths    []string
	programs *source.Programs
	replay   devReplay

	machines local.Script // of node pools; "" on a system that cannot run them
}

func devCommand(version string) *cobra.Command {
	o := devOptions{version: version}
	cmd := &cobra.Command{
		Use:   "dev [PATH...]",
		Short: "Run a local development cluster, and programs from their source",
		Long: `Run a complete cluster in one process, for development and experiments. The API and web UI listen on
127.0.0.1:7700, 7710, 7720 and so on, the proxies on 7780, 7781, 7782, and DNS on 7753. Ctrl-C or closing the
terminal stops the cluster and all its instances, and a start cleans up after a dev that was killed. Without
--data-dir, all data is discarded on exit. To run a second cluster on the same machine, use a --port-base that
is 100 higher. While dev runs and a login is saved, a command that changes something needs --endpoint or
PACELINE_ENDPOINTS, except the deploy of a folder, which goes to the cluster of the login.

With PATH, it also runs that program from its source, as you and with your environment, at http://127.0.0.1:7780.
PATH is a folder or one executable. The command, its variables and the service's settings come from the folder's
paceline.yaml, which "paceline new" writes. Without that file, the folder's only executable runs. Its build, or
that of a Go module, runs first. The values of the template's secrets come from .env. The terminal shows the
program's output, and a line for each turn with what it has changed.

Several paths, or several groups in one file, run side by side, each at http://GROUP.localhost:7780. A service
also accepts its file's hosts and those of --allow-host, but no others, which keeps foreign web pages out.

A save restarts only the program: durable keys stay, new requests wait, and running ones get 2 seconds. If the
program fails, requests get 503 with its error until the next save. It watches what a deploy uploads, a
build's sources and .env, but not *.log, hidden directories, node_modules, vendor, venv, or files in
.pacelinewatchignore. A data file that the program keeps writing is named, and no longer watched. There is one
node and one instance, and nothing times out. Links and crons work; the file's HTTPS, access rules, checks and volumes do not.

To debug, start the program yourself, and pass its port with --attach. It may wait at a breakpoint for hours.
A program with durable keys needs turns for that.

The nodes run with --open-api, so any program on this machine can control them without a token.
That cannot change what runs from PATH, so with PATH they run no uploads unless you add --allow-artifacts.
They share one process and cannot be killed individually. To see a node fail, run "paceline demo --ui".

The first node serves HTTPS on 7743, and redirects to it from 7744. A public CA cannot reach this machine, so
supply a certificate, for example from mkcert, as in the example below. Internal services listen on 127.0.0.1,
127.0.0.2 and so on; on systems without those addresses, such as macOS, the nodes share 127.0.0.1.

On Linux, node pools work too: their machines are agents on this machine, which stop with the cluster.`,
		Example: `  paceline dev
  paceline dev ./cart                  # restarts the program at each save
  paceline dev ./cart ./billing        # two services that send to each other
  paceline dev ./cart --attach 8080    # you run it in a debugger, on port 8080
  paceline dev ./cart --replay turn-6f1c0e4d.json
  paceline dev --nodes 5 --data-dir ./dev-data
  paceline dev --port-base 7800
  paceline dev --allow /usr/bin/python3

  # HTTPS at https://shop.localhost:7743, in another terminal
  cat shop.localhost.pem shop.localhost-key.pem | paceline secret set shop-tls
  paceline deploy shop --command @sample --host shop.localhost --https --https-secret shop-tls`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 && !cmd.Flags().Changed("nodes") {
				o.nodes = 1 // with more, the keys' leaders move after the start, which repeats a turn that waits at a breakpoint
			}
			if err := o.check(cmd.Flags().Changed("nodes")); err != nil {
				return err
			}
			if err := o.openPrograms(args, cmd.Flags().Changed("attach"), cmd.OutOrStdout()); err != nil {
				return err
			}
			if err := o.replay.open(cmd, o.programs); err != nil {
				return err
			}
			if !cmd.Flags().Changed("allow-artifacts") {
				o.artifacts = o.programs == nil // an upload may run as the developer, and could change the program's files
			}

			ctx, release := untilInterrupted(cmd.Context())
			defer release()
			return runDev(ctx, o, cmd.OutOrStdout())
		},
	}
	cmd.Flags().IntVar(&o.nodes, "nodes", 3, "number of nodes; with PATH, the default is 1")
	cmd.Flags().IntVar(&o.base, "port-base", config.DefaultPortBase, "first of the 100 ports that the nodes listen on; instances and private services have others")
	cmd.Flags().StringVar(&o.dataDir, "data-dir", "", "directory to store the data in (default: a temporary directory)")
	cmd.Flags().StringVar(&o.backupDir, "backup-dir", "", "directory in which backup schedules may write; it is created if it does not exist")
	cmd.Flags().StringSliceVar(&o.allow, "allow", nil, "executable that templates may run (repeatable)")
	cmd.Flags().BoolVar(&o.artifacts, "allow-artifacts", false, "run uploaded programs, which may be able to change your files (default: only without PATH)")
	cmd.Flags().IntVar(&o.attach, "attach", 0, "send the requests for the first PATH to this local `port`, on which you run the program yourself")
	cmd.Flags().StringSliceVar(&o.hosts, "allow-host", nil, "another `name` that reaches PATH as localhost does, such as that of a tunnel (repeatable)")
	cmd.Flags().BoolVar(&o.trust, "trust-deployers", false, "also allow root in containers, and code-loading variables")
	cmd.Flags().BoolVar(&o.docker, "docker", false, "allow any container image on the local Docker engine; unless you are root, this disables the process driver")
	cmd.Flags().BoolVar(&o.portable, "portable-driver", false, config.PortableDriverUsage)
	o.replay.addFlags(cmd)
	cmd.Flags().BoolVarP(&o.verbose, "verbose", "v", false, "show the nodes' info logs as well as warnings")
	return cmd
}

// check refuses what cannot start. The nodes that a data directory holds are all
// needed: without some of them the others may have no quorum.
func (o *devOptions) check(chosen bool) error {
	kept, err := filepath.Glob(filepath.Join(o.dataDir, "n*", "raft"))
	if o.dataDir == "" || err != nil {
		kept = nil
	}
	if !chosen {
		o.nodes = max(o.nodes, len(kept))
	}
	switch {
	case o.nodes < 1 || o.nodes > maxDevNodes:
		return fsm.Errorf(fsm.Invalid, "number of nodes", "", "--nodes must be between 1 and %d", maxDevNodes)
	case o.nodes < len(kept):
		return fsm.Errorf(fsm.Conflict, "data directory", o.dataDir, "contains a cluster of %d nodes, which cannot run with --nodes %d", len(kept), o.nodes).
			WithHint("omit --nodes, or use a different --data-dir")
	}
	return nil
}

func runDev(ctx context.Context, o devOptions, out io.Writer) (err error) {
	sweepDevs(ctx, o, os.Stderr)
	temp, err := devdir.Make(o.dataDir)
	if err != nil {
		return err
	}
	var stopErr error
	defer func() { err = errors.Join(err, stopErr, closeDevDir(temp, stopErr == nil)) }()

	withdraw := announceDev(o.base, os.Stderr)
	defer withdraw()

	dir := temp.Nodes()
	if o.dataDir == "" {
		defer warnOfTemporaryVolumes(ctx, dir, os.Stderr)()
	}
	if o.backupDir, err = makeDevBackupDir(o.backupDir); err != nil {
		return err
	}
	if o.machines, err = installDevMachines(dir); err != nil {
		return err
	}

	began := time.Now()
	nodes, err := startDev(ctx, o, dir)
	defer func() { stopErr = errors.Join(stopDev(nodes), o.machines.Stop()) }()
	if err == nil {
		err = o.machines.Start()
	}

	var leader string
	if err == nil {
		leader, err = awaitLeader(ctx, nodes)
	}
	if ctx.Err() != nil { // Ctrl-C during the start is no failure
		return nil
	}
	if err != nil {
		return withDevPortHint(err, o.base)
	}
	if o.replay.turn != nil {
		return keepDevPrograms(ctx, o, nodes, temp.Scratch())
	}
	fmt.Fprintf(out, "cluster ready in %s (nodes: %d, leader: %s)\n\n", time.Since(began).Round(time.Millisecond), o.nodes, leader)
	if o.programs == nil {
		fmt.Fprint(out, devHints(nodes[0].API(), nodes[0].Traffic()))
		err = keepDev(ctx, nodes)
	} else {
		fmt.Fprint(out, programHints(o, nodes[0].API()))
		err = keepDevPrograms(ctx, o, nodes, temp.Scratch())
	}
	if err != nil {
		return err
	}
	fmt.Fprintln(out, "\nstopping the cluster and its instances …")
	if advice := o.dataDirAdvice(); advice != "" {
		fmt.Fprintln(out, "its keys and all other data are discarded; to keep them next time, add "+advice)
	}
	return nil
}

// withDevPortHint replaces the hint for a port that is in use, which names flags of the agent.
func withDevPortHint(err error, base int) error {
	refusal, isRefusal := errors.AsType[*fsm.Error](err)
	if !isRefusal || !strings.Contains(refusal.Error(), "cannot listen") {
		return err
	}
	return refusal.WithHint("another dev or node may be running; stop it, or add --port-base %d", max(base+config.PortSpan, config.DefaultPortBase))
}

func devNodeName(i int) string { return fmt.Sprintf("n%d", i+1) }

// makeDevBackupDir returns the absolute path that nodes need; "" for no directory.
func makeDevBackupDir(dir string) (string, error) {
	if dir == "" {
		return "", nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", fmt.Errorf("--backup-dir: %w", err)
	}
	return filepath.Abs(dir)
}

// installDevMachines provides node pools with agents on this machine.
func installDevMachines(dir string) (local.Script, error) {
	binary, err := os.Executable()
	if err != nil {
		return "", err
	}

	script, err := local.Install(local.Options{Dir: filepath.Join(dir, devPoolDir), Binary: binary, Flags: []string{"--open-api", "--log-format", "text"}})
	if errors.Is(err, errors.ErrUnsupported) {
		return "", nil
	}
	return script, err
}

// keepDev waits until ctx ends or a node fails. A node that asks for it is
// started again in its place; one that has left or was removed is ended, and
// leaves its place empty.
func keepDev(ctx context.Context, nodes []*node.Node) error {
	type failure struct {
		at  int
		err error
	}
	failed := make(chan failure, len(nodes))
	watch := func(at int, n *node.Node) {
		select {
		case err := <-n.Failed():
			failed <- failure{at, err}
		case <-ctx.Done():
		}
	}
	for i, n := range nodes {
		go watch(i, n)
	}
	for {
		select {
		case f := <-failed:
			if n := nodes[f.at]; f.err == nil || n.Cluster().Left() {
				nodes[f.at] = nil
				_ = withStop(n, nil)
				continue
			}
			if !errors.Is(f.err, node.ErrRestart) {
				return f.err
			}
			n, err := nodes[f.at].Restart(ctx)
			if err != nil {
				return err
			}
			nodes[f.at] = n
			go watch(f.at, n)
		case <-ctx.Done():
			return nil
		}
	}
}

func startDev(ctx context.Context, o devOptions, dir string) ([]*node.Node, error) {
	level := slog.LevelWarn
	if o.verbose {
		level = slog.LevelInfo
	}
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level}))
	key := filepath.Join(dir, "cluster.key")
	if _, err := credentials.MakeKeyFile(key); err != nil {
		return nil, err
	}
	var joins []string // those that listen already when a node starts
	var nodes []*node.Node
	for i := range o.nodes {
		base := o.base + i*devPortStride
		joins = append(joins, fmt.Sprintf("127.0.0.1:%d", base+config.GossipPort))
		cfg := config.Config{
			Name: devNodeName(i), Zone: string(rune('a' + i%3)),
			DataDir: filepath.Join(dir, devNodeName(i)), PortBase: base,
			TrafficAddr:     fmt.Sprintf("127.0.0.1:%d", o.base+config.TrafficPort+i),
			BootstrapExpect: min(o.nodes, 5), Join: slices.Clone(joins), Allow: o.allow, AllowArtifacts: o.artifacts, TrustDeployers: o.trust,
			InstancePorts:  fmt.Sprintf("%d-%d", 20000+i*1000, 20999+i*1000),
			InternalAddr:   devInternalAddr(i),
			ClusterKeyFile: key, OpenAPI: "on", Logger: log, Version: o.version, Manual: manual,
			AllowUnconfined: true,
			PortableDriver:  o.portable,
			BackupDir:       o.backupDir,
			Pools:           config.Pools{Command: string(o.machines)},
		}
		cfg.StoreMemoryMiB = max(1, memlimit.Detect().StoreLimit()>>20/int64(o.nodes)) // the nodes share one process
		if o.docker {
			cfg.Docker = config.Docker{On: true, Images: []string{"*"}}
		}
		if i == 0 {
			cfg.DNSAddr = "on"
			cfg.HTTPSAddr = "on"
			cfg.HTTPAddr = fmt.Sprintf("127.0.0.1:%d", base+devHTTPPort)
		}
		n, err := node.New(cfg.WithDefaults(), o.environment(i))
		if err != nil {
			return nodes, err
		}
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		if err := n.Start(ctx); err != nil {
			return nodes, err
		}
	}
	return nodes, nil
}

// devInternalAddr gives each node a loopback address of its own, if the system has it. Otherwise the
// first node that opens an internal port serves the instances of all.
func devInternalAddr(i int) string {
	addr := fmt.Sprintf("127.0.0.%d", i+1)
	if config.CheckInternalAddr(addr) != nil {
		return config.DefaultInternalAddr
	}
	return addr
}

func stopDev(nodes []*node.Node) error {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	nodes = slices.DeleteFunc(nodes, func(n *node.Node) bool { return n == nil })
	return node.StopAll(ctx, nodes)
}

func awaitLeader(ctx context.Context, nodes []*node.Node) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, devReady)
	defer cancel()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		name, _, ok := nodes[0].Cluster().Leader()
		isWaiting := slices.ContainsFunc(nodes, func(n *node.Node) bool { return !n.HasStarted() }) // an old data directory has their rows already
		if ok && !isWaiting && nodes[0].Cluster().State().Nodes.Len() >= len(nodes) {
			return name, nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return "", fmt.Errorf("no leader was elected within %s; see the log above", devReady)
		}
	}
}

func devHints(api, traffic string) string {
	lines := []string{
		"open http://" + api + "/ui/ in a browser for the web UI",
		"",
		"try this in another terminal:",
		"  paceline deploy web --command @sample --check-http /healthz --route --min 2",
		"  curl http://" + traffic + "/whoami   # load balanced across the instances",
		"  paceline group status web",
		"  paceline top",
		"",
		"to deploy your own program, which listens on $PORT: paceline deploy NAME PATH --route",
		"to start from a small durable service: paceline new cart --lang python",
		"",
		"the API is at http://" + api + " and on every other node; press Ctrl-C to stop",
		"",
	}
	if needsEndpoint(api) {
		lines = slices.Insert(lines, 3, "  export PACELINE_ENDPOINTS="+api)
	}
	return strings.Join(lines, "\n")
}

// needsEndpoint reports whether commands must be told the address of this cluster.
func needsEndpoint(api string) bool {
	return "http://"+api != client.DefaultEndpoint || command.LoggedIn(os.Getenv)
}

// stopTimeout bounds the shutdown of all nodes with their instances.
const stopTimeout = 20 * time.Second

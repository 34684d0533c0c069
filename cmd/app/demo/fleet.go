package demo

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/pool/provider/local"
)

const (
	nodeCount  = 3 // that found the cluster
	maxNodes   = nodeCount + 1
	portStride = 10
	// portsPerNode are those of the API, peers, gossip, traffic, and after those the ports for Redis clients and for durable keys.
	portsPerNode = 8
	basePort     = 7700
	portTries    = 50
)

// agent is one node of the demo: a real process of this binary, or a container.
type agent struct {
	process
	dir           string
	api, gossip   string
	peer, traffic string
	redis         string
	keysPort      int
	instancePorts string // of this node alone: only Linux reserves ports between nodes
	zone          string
	binary, joins string
	flags         []string // in addition to the usual ones

	// container and network are set for a node of a compose project. The process then follows the container's log, and exits with it.
	container, network string
}

// fleet is the demo's nodes and a client for all of them.
type fleet struct {
	dir    string
	agents []*agent // that found the cluster
	spare  *agent   // joins later, or never
	client *client.Client
	used   []*agent // by the client and the load

	project  *project     // if the nodes are containers
	machines local.Script // of a node pool, if the story has one
}

// newFleet lays out nodes on free loopback ports below a directory. onExit gets the error of a node that exits by itself.
func newFleet(binary, dir string, onExit func(error)) (*fleet, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	base, err := freeBase()
	if err != nil {
		return nil, err
	}
	f := &fleet{dir: dir}
	var joins []string
	for i := range maxNodes {
		port := base + i*portStride
		a := &agent{
			name: fmt.Sprintf("n%d", i+1), onExit: onExit, zone: string(rune('a' + i)), binary: binary,
			api: loopback(port), peer: loopback(port + 1), gossip: loopback(port + 2), traffic: loopback(port + 3), redis: loopback(port + 5),
		}
		a.keysPort = port + 7
		a.instancePorts = fmt.Sprintf("%d-%d", 20000+i*2500, 22499+i*2500)
		a.dir = filepath.Join(dir, a.name)
		a.log = filepath.Join(dir, a.name+".log")
		if i == nodeCount {
			f.spare = a
			break
		}
		joins = append(joins, a.gossip)
		f.agents = append(f.agents, a)
	}
	for _, a := range append(f.agents, f.spare) {
		a.joins = strings.Join(joins, ",")
	}
	return f, f.connect(nil)
}

// connect makes the client, for all nodes but one, or for all with nil.
func (f *fleet) connect(avoided *agent) error {
	var endpoints []string
	f.used = nil
	for _, a := range f.agents {
		if a != avoided {
			f.used = append(f.used, a)
			endpoints = append(endpoints, a.api)
		}
	}

	next, err := client.New(client.Config{Endpoints: endpoints, UserAgent: "paceline-demo"})
	if err != nil {
		return err
	}

	if f.client != nil {
		f.client.Close()
	}
	f.client = next
	return nil
}

// proxies are the traffic addresses of the nodes in use.
func (f *fleet) proxies() []string {
	list := make([]string, len(f.used))
	for k, a := range f.used {
		list[k] = a.traffic
	}
	return list
}

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// freeBase finds a run of ports that nobody listens on, beginning with the
// usual one.
func freeBase() (int, error) {
	for try := range portTries {
		base := basePort + try*100
		if portsFree(base) {
			return base, nil
		}
	}
	return 0, errors.New("no free ports for three nodes between 7700 and 12700")
}

func portsFree(base int) bool {
	for i := range maxNodes {
		for k := range portsPerNode {
			l, err := net.Listen("tcp", loopback(base+i*portStride+k))
			if err != nil {
				return false
			}
			_ = l.Close()
		}
	}
	return true
}

// start runs the agent's process or container.
func (a *agent) start() error {
	if a.container != "" {
		return a.startContainer()
	}

	if err := os.MkdirAll(a.dir, 0o755); err != nil {
		return err
	}
	args := []string{"agent",
		"--name", a.name, "--zone", a.zone, "--data-dir", a.dir,
		"--api-addr", a.api, "--peer-addr", a.peer, "--gossip-addr", a.gossip, "--traffic-addr", a.traffic,
		"--redis-addr", a.redis, "--redis-cluster-addr", "off",
		"--bootstrap-expect", fmt.Sprint(nodeCount), "--join", a.joins,
		"--instance-ports", a.instancePorts, "--keys-port", fmt.Sprint(a.keysPort),
		"--evaluation-interval", "1s", "--log-format", "text", "--open-api", "--allow-artifacts", "--allow-unconfined"}
	return a.run(a.binary, append(args, a.flags...)...)
}

// startContainer starts the container, and copies its whole log to the agent's.
func (a *agent) startContainer() error {
	if err := docker("start", a.container); err != nil {
		return err
	}
	if err := os.WriteFile(a.log, nil, 0o644); err != nil {
		return err
	}
	return a.run("docker", "logs", "--follow", a.container)
}

// kill ends the node as a crash does.
func (a *agent) kill() error {
	if err := a.process.kill(); err != nil || a.container == "" {
		return err
	}
	return docker("kill", a.container)
}

// startAll runs the nodes that found the cluster.
func (f *fleet) startAll() error {
	for _, a := range f.agents {
		if err := a.start(); err != nil {
			return err
		}
	}
	return nil
}

// stopAll ends every node and what it ran.
func (f *fleet) stopAll() {
	for _, a := range append(f.agents, f.spare) {
		_ = a.end(syscall.SIGTERM, 15*time.Second)
	}
	_ = f.machines.Stop() // they also end with this process
	f.client.Close()
}

func (f *fleet) byName(name string) *agent {
	for _, a := range f.agents {
		if a.name == name {
			return a
		}
	}
	return nil
}

// leader waits until the nodes agree on a leader other than one.
func (f *fleet) leader(ctx context.Context, not string) (*client.ClusterStatus, error) {
	var last error
	for ctx.Err() == nil {
		st, err := f.client.Cluster(ctx)
		if err == nil && st.Leader != "" && st.Leader != not {
			return st, nil
		}
		last = err
		async.Sleep(ctx, 5*time.Millisecond)
	}
	return nil, fmt.Errorf("timed out waiting for a leader: %w", errors.Join(last, context.Cause(ctx)))
}

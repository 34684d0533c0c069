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
	"github.com/pacelinehq/paceline/internal/provider/local"
)

const (
	nodeCount  = 3 // that found the cluster
	maxNodes   = nodeCount + 1
	portStride = 10
	// portsPerNode are those of the API, peers, gossip, traffic, and the fifth after the API for clients of Redis.
	portsPerNode = 6
	basePort     = 7700
	portTries    = 50
)

// agent is one node of the demo: a real process of this binary.
type agent struct {
	process
	dir           string
	api, gossip   string
	peer, traffic string
	redis         string
	zone          string
	binary, joins string
	flags         []string // in addition to the usual ones
}

// fleet is the demo's nodes and a client for all of them.
type fleet struct {
	dir    string
	agents []*agent // that found the cluster
	spare  *agent   // joins later, or never
	client *client.Client

	machines local.Script // of a node pool, if the story has one
}

// newFleet lays out nodes on free loopback ports below a directory.
func newFleet(binary, dir string) (*fleet, error) {
	base, err := freeBase()
	if err != nil {
		return nil, err
	}
	f := &fleet{dir: dir}
	var endpoints, joins []string
	for i := range maxNodes {
		port := base + i*portStride
		a := &agent{
			process: process{name: fmt.Sprintf("n%d", i+1)}, zone: string(rune('a' + i)), binary: binary,
			api: loopback(port), peer: loopback(port + 1), gossip: loopback(port + 2), traffic: loopback(port + 3), redis: loopback(port + 5),
		}
		a.dir = filepath.Join(dir, a.name)
		a.log = filepath.Join(dir, a.name+".log")
		if i == nodeCount {
			f.spare = a
			break
		}
		endpoints, joins = append(endpoints, a.api), append(joins, a.gossip)
		f.agents = append(f.agents, a)
	}
	for _, a := range append(f.agents, f.spare) {
		a.joins = strings.Join(joins, ",")
	}
	f.client, err = client.New(client.Config{Endpoints: endpoints, UserAgent: "paceline-demo"})
	return f, err
}

// proxies are the traffic addresses of all nodes.
func (f *fleet) proxies() []string {
	list := make([]string, len(f.agents))
	for k, a := range f.agents {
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

// start runs the agent's process.
func (a *agent) start() error {
	if err := os.MkdirAll(a.dir, 0o755); err != nil {
		return err
	}
	args := []string{"agent",
		"--name", a.name, "--zone", a.zone, "--data-dir", a.dir,
		"--api-addr", a.api, "--peer-addr", a.peer, "--gossip-addr", a.gossip, "--traffic-addr", a.traffic,
		"--redis-addr", a.redis, "--redis-cluster-addr", "off",
		"--bootstrap-expect", fmt.Sprint(nodeCount), "--join", a.joins,
		"--evaluation-interval", "1s", "--log-format", "text", "--open-api", "--allow-artifacts"}
	return a.run(a.binary, append(args, a.flags...)...)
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

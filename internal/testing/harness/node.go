package harness

import (
	"context"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

const defaultPortBase = 7700

// readyLimit bounds the wait for a node that starts; nothing depends on its length.
const readyLimit = 2 * time.Minute

// Address is where a node listens: its --bind and its --port-base.
type Address struct {
	IP   string
	Base int
}

// OnIP returns the address of a node with the default ports; see [FreeIP].
func OnIP(ip string) Address { return Address{IP: ip, Base: defaultPortBase} }

// API returns HOST:PORT of the HTTP API.
func (a Address) API() string { return hostPort(a.IP, a.Base) }

// Peer returns HOST:PORT for Raft and calls between nodes.
func (a Address) Peer() string { return hostPort(a.IP, a.Base+1) }

// Gossip returns HOST:PORT for gossip.
func (a Address) Gossip() string { return hostPort(a.IP, a.Base+2) }

// DNS returns HOST:PORT of the DNS server.
func (a Address) DNS() string { return hostPort(a.IP, a.Base+53) }

// Traffic returns HOST:PORT of the proxy.
func (a Address) Traffic() string { return hostPort(a.IP, a.Base+80) }

// AgentArgs returns the command line of an agent, without the program.
func AgentArgs(name, dataDir string, a Address, flags ...string) []string {
	args := []string{"agent", "--name", name, "--data-dir", dataDir, "--bind", a.IP}
	if a.Base != defaultPortBase {
		args = append(args, "--port-base", strconv.Itoa(a.Base))
	}
	return append(args, flags...)
}

// Node is an agent on 127.0.0.1 with ports of its own, which can be started again after it has ended.
type Node struct {
	// Process is the latest run.
	*Process
	Address
	Name string

	cluster *Cluster
	binary  string
	flags   []string
}

// StartNodes starts the nodes n1 to nCOUNT as one new cluster, and waits until all are ready.
func (c *Cluster) StartNodes(binary string, count int, flags ...string) []*Node {
	c.tb.Helper()
	var nodes []*Node
	var join []string
	for i := range count {
		n := c.newNode(binary, fmt.Sprintf("n%d", i+1))
		nodes = append(nodes, n)
		join = append(join, n.Gossip())
	}

	if count > 1 {
		flags = slices.Concat([]string{"--bootstrap-expect", strconv.Itoa(count), "--join", strings.Join(join, ",")}, flags)
	}
	for _, n := range nodes {
		n.flags = flags
		n.Start()
	}

	for _, n := range nodes {
		must(c.tb, n.Await(c.tb.Context(), readyLimit, func() error { return Ready(c.tb.Context(), n.API()) }))
	}
	return nodes
}

// StartNode starts one more node, and does not wait for it.
func (c *Cluster) StartNode(binary, name string, flags ...string) *Node {
	c.tb.Helper()
	n := c.newNode(binary, name)
	n.flags = flags
	n.Start()
	return n
}

func (c *Cluster) newNode(binary, name string) *Node {
	c.tb.Helper()
	return &Node{IP: Loopback, Base: PortBase(c.tb), Name: name, cluster: c, binary: binary}
}

// Start runs the node's agent. Its home directory is the cluster's, so all nodes share the cluster key, and not the user's.
func (n *Node) Start() {
	c := n.cluster
	c.tb.Helper()

	cmd := exec.Command(n.binary, AgentArgs(n.Name, filepath.Join(c.Dir, n.Name), n.Address, n.flags...)...)
	cmd.Env = c.Environment()
	n.Process = c.Start(n.Name, cmd)
}

// Environment is the package's [Environment] with the cluster's own home directory.
func (c *Cluster) Environment() []string {
	return append(Environment(), "HOME="+c.Dir, "XDG_CONFIG_HOME=")
}

// Ready asks the API at HOST:PORT whether its node is ready.
func Ready(ctx context.Context, api string) error {
	ctx, cancel := context.WithTimeout(ctx, readyLimit)
	defer cancel()

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+api+"/readyz", nil)
	if err != nil {
		return err
	}
	req.Close = true

	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()

	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s is not ready: %s", api, res.Status)
	}
	return nil
}

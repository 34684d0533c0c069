package redis_test

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// patience bounds every wait of the tests; nothing depends on its length.
const patience = time.Minute

// binary is the program under test.
var binary string

// quiet drops what go-redis logs: it loses connections all the time here.
type quiet struct{}

func (quiet) Printf(context.Context, string, ...any) {}

func TestMain(m *testing.M) {
	redis.SetLogger(quiet{})
	os.Exit(run(m))
}

func run(m *testing.M) int {
	dir, err := os.MkdirTemp("", "paceline-redis-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir) //nolint:errcheck // a temporary directory

	binary, err = harness.Binary(dir)
	if err != nil {
		panic(err)
	}
	return m.Run()
}

// node is a process of `paceline agent`.
type node struct {
	*harness.Node
	t       *testing.T
	cluster *harness.Cluster
}

// start begins a cluster of so many nodes, and returns when it takes writes.
func start(t *testing.T, count int) []*node {
	c := harness.NewCluster(t)

	var nodes []*node
	for _, n := range c.StartNodes(binary, count, "--open-api") {
		nodes = append(nodes, &node{Node: n, t: t, cluster: c})
	}
	eventually(t, "a write", func() error { return nodes[0].client(t).Set(t.Context(), "first", 1, 0).Err() })
	return nodes
}

// startSharded is start for a default keyspace that is spread over the nodes, and divides transactions.
func startSharded(t *testing.T, count int) []*node {
	nodes := start(t, count)
	nodes[0].reshard(16)
	nodes[0].run("keyspace", "update", "default", "--transactions", "per-shard")
	return nodes
}

// admit starts another node, which joins through this one.
func (n *node) admit(name string) {
	n.cluster.StartNode(binary, name, "--open-api", "--join", n.Gossip())
}

// client returns one that speaks to this node only.
func (n *node) client(t *testing.T) *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: fmt.Sprintf("127.0.0.1:%d", n.Base+5), ReadTimeout: 3 * time.Second, DialTimeout: time.Second})
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func eventually(t *testing.T, what string, try func() error) {
	t.Helper()
	if err := harness.Poll(t.Context(), patience, 20*time.Millisecond, try); err != nil {
		t.Fatalf("%s fails: %v", what, err)
	}
}

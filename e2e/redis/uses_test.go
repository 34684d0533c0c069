package redis_test

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// server has the ports of Paceline or Redis on the loopback address.
type server struct {
	port        int
	otherPort   int // of another node; messages are published there
	clusterPort int
}

func address(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

func connect(t *testing.T, port, database int) *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: address(port), DB: database})
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// TestUses runs each use against redis-server, where it must work, and against a cluster of three nodes.
func TestUses(t *testing.T) {
	onNodes := func(t *testing.T, nodes []*node) {
		paceline := server{port: nodes[0].Base + 5, otherPort: nodes[1].Base + 5, clusterPort: nodes[0].Base + 6}
		runUses(t, paceline, func(u use) string { return u.failure })
	}

	t.Run("paceline", func(t *testing.T) {
		t.Parallel()
		nodes := start(t, 3)
		nodes[0].run("keyspace", "create", "one", "--database", "1")
		onNodes(t, nodes)
	})
	t.Run("paceline-sharded", func(t *testing.T) {
		tier.Require(t, tier.Nightly)
		t.Parallel()
		nodes := startSharded(t, 3)
		nodes[0].run("keyspace", "create", "one", "--database", "1", "--shards", "16", "--transactions", "per-shard")
		onNodes(t, nodes)
	})
	t.Run("redis-server", func(t *testing.T) {
		tier.Require(t, tier.Nightly) // it checks the uses, and not Paceline
		t.Parallel()
		runUses(t, startRedis(t), func(use) string { return "" })
	})
}

func runUses(t *testing.T, s server, failureOf func(use) string) {
	databases := []*redis.Client{connect(t, s.port, 0), connect(t, s.port, 1)}

	for _, c := range clients {
		for _, u := range c.uses {
			t.Run(strings.ReplaceAll(c.name, "/", "-")+"/"+u.id, func(t *testing.T) {
				needPackages(t, c.packages)
				for _, db := range databases {
					eventually(t, "FLUSHDB", func() error { return db.FlushDB(t.Context()).Err() })
				}

				if u.run != nil {
					u.run(t, s)
				} else {
					runProgram(t, s, c.program, u.id, failureOf(u))
				}
			})
		}
	}
}

func needPackages(t *testing.T, packages string) {
	for name := range strings.FieldsSeq(packages) {
		status, _ := exec.Command("dpkg-query", "-W", "-f", "${db:Status-Status}", name).Output()
		if string(status) != "installed" {
			t.Skipf("needs the programs of Debian's package %s; as root, run e2e/redis/install.sh", name)
		}
	}
}

var interpreters = map[string]string{".py": "/usr/bin/python3", ".cjs": "/usr/bin/node", ".php": "/usr/bin/php", ".rb": "/usr/bin/ruby"}

// runProgram expects success or, if there is a pattern, that the program exits by itself with such an error.
func runProgram(t *testing.T, s server, program, id, failure string) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()

	cmd := exec.CommandContext(ctx, interpreters[filepath.Ext(program)], filepath.Join("uses", program), id)
	cmd.Env = []string{
		"PATH=/usr/bin:/bin", "HOME=" + t.TempDir(), "LANG=C.UTF-8", "NODE_PATH=/usr/share/nodejs", "PYTHONDONTWRITEBYTECODE=1",
		fmt.Sprint("REDIS_PORT=", s.port), fmt.Sprint("REDIS_OTHER_PORT=", s.otherPort), fmt.Sprint("REDIS_CLUSTER_PORT=", s.clusterPort),
	}
	out, err := cmd.CombinedOutput()

	switch {
	case ctx.Err() != nil:
		t.Errorf("it hangs:\n%s", out)
	case failure == "" && err != nil:
		t.Errorf("%v:\n%s", err, out)
	case failure != "" && err == nil:
		t.Error("it works now; update the table")
	case !regexp.MustCompile(failure).Match(out):
		t.Errorf("it fails without %q:\n%s", failure, out)
	}
}

// startRedis starts a redis-server, and another one that is a cluster by itself.
func startRedis(t *testing.T) server {
	needPackages(t, "redis-server")
	port, host := harness.PortBase(t), harness.NewCluster(t)

	launch := func(port int, args ...string) *redis.Client {
		cmd := exec.Command("redis-server", append([]string{"--bind", "127.0.0.1", "--port", fmt.Sprint(port), "--save", ""}, args...)...)
		cmd.Dir = host.Dir
		host.Start(fmt.Sprint("redis-", port), cmd)

		c := connect(t, port, 0)
		eventually(t, "PING", func() error { return c.Ping(t.Context()).Err() })
		return c
	}

	launch(port)
	cluster := launch(port+1, "--cluster-enabled", "yes", "--cluster-port", fmt.Sprint(port+2), "--cluster-announce-ip", "127.0.0.1")
	check(t, cluster.ClusterAddSlotsRange(t.Context(), 0, 16383).Err())
	eventually(t, "a read in the cluster", func() error { return cluster.Exists(t.Context(), "a").Err() })

	return server{port: port, otherPort: port, clusterPort: port + 1}
}

// run runs a command of the CLI against the node.
func (n *node) run(args ...string) {
	cmd := exec.Command(binary, args...)
	cmd.Env = []string{"HOME=" + n.t.TempDir(), "PACELINE_ENDPOINTS=" + n.API()}
	if out, err := cmd.CombinedOutput(); err != nil {
		n.t.Fatalf("%v: %s", err, out)
	}
}

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	redisCluster = "redis cluster"
)

// redisServers is a Redis Cluster without replicas that keeps its keys in memory only.
type redisServers struct {
	dir     string
	ports   []int
	servers []*proc
	// helpers is the processor time of redis-cli, which does the work of the cluster's coordinator.
	helpers time.Duration
}

// startRedisCluster makes a cluster of three servers, and lays out a fourth.
func startRedisCluster(ctx context.Context, base string) (*redisServers, error) {
	dir, err := os.MkdirTemp(base, "redis-")
	if err != nil {
		return nil, err
	}
	ports, err := freePorts(nodes + 1)
	if err != nil {
		return nil, err
	}
	c := &redisServers{dir: dir, ports: ports}
	args := []string{"--cluster", "create"}
	for n := range nodes {
		if err = c.start(ctx, n); err != nil {
			break
		}
		args = append(args, local(ports[n]))
	}
	if err == nil {
		err = c.cli(ctx, append(args, "--cluster-yes")...)
	}
	if err == nil {
		err = c.agreed(ctx, nodes)
	}
	if err != nil {
		c.stop()
		return nil, err
	}
	return c, nil
}

func (c *redisServers) start(ctx context.Context, n int) error {
	name := fmt.Sprintf("redis%d", n+1)
	p := &proc{binary: "redis-server", log: filepath.Join(c.dir, name+".log"), args: []string{
		"--port", strconv.Itoa(c.ports[n]), "--bind", "127.0.0.1", "--dir", c.dir, "--save", "", "--cluster-enabled", "yes", "--cluster-config-file", name + ".conf",
	}}
	if err := p.start(); err != nil {
		return err
	}
	c.servers = append(c.servers, p)
	ctx, cancel := context.WithTimeout(ctx, startDeadline)
	defer cancel()
	return poll(ctx, 20*time.Millisecond, func() bool { return c.info(ctx, n) != "" })
}

func (c *redisServers) info(ctx context.Context, n int) string {
	one := redis.NewClient(&redis.Options{Addr: local(c.ports[n])})
	defer func() { _ = one.Close() }()
	return one.ClusterInfo(ctx).Val()
}

// agreed waits until all servers know so many, and serve.
func (c *redisServers) agreed(ctx context.Context, count int) error {
	ctx, cancel := context.WithTimeout(ctx, startDeadline)
	defer cancel()
	return poll(ctx, 50*time.Millisecond, func() bool {
		for n := range c.servers {
			info := c.info(ctx, n)
			if !strings.Contains(info, "cluster_state:ok") || !strings.Contains(info, fmt.Sprintf("cluster_known_nodes:%d\r", count)) {
				return false
			}
		}
		return true
	})
}

func (c *redisServers) cli(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, "redis-cli", args...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("redis-cli %s: %w\n%s", strings.Join(args, " "), err, out[max(0, len(out)-1000):])
	}
	c.helpers += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return nil
}

// join implements [keySystem]: a fourth server gets its part of the slots.
func (c *redisServers) join(ctx context.Context) (float64, error) {
	if err := c.start(ctx, nodes); err != nil {
		return 0, err
	}
	first, added := local(c.ports[0]), local(c.ports[nodes])
	if err := c.cli(ctx, "--cluster", "add-node", added, first); err != nil {
		return 0, err
	}
	if err := c.agreed(ctx, nodes+1); err != nil {
		return 0, err
	}
	if err := c.cli(ctx, "--cluster", "rebalance", first, "--cluster-use-empty-masters", "--cluster-pipeline", "100"); err != nil {
		return 0, err
	}
	one := redis.NewClient(&redis.Options{Addr: added})
	defer func() { _ = one.Close() }()
	keys, err := one.DBSize(ctx).Result()
	return float64(keys), err
}

// client implements [keySystem].
func (c *redisServers) client() *redis.ClusterClient {
	var addrs []string
	for n := range nodes {
		addrs = append(addrs, local(c.ports[n]))
	}
	return redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs})
}

// name implements [keySystem].
func (c *redisServers) name() string { return redisCluster }

// cpu implements [keySystem].
func (c *redisServers) cpu() (time.Duration, error) {
	used, err := cpuOf(c.servers)
	return used + c.helpers, err
}

func (c *redisServers) stop() {
	for _, s := range c.servers {
		s.stop()
	}
	_ = os.RemoveAll(c.dir)
}

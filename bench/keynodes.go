package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
)

// keyNodes is a cluster of Paceline whose nodes keep the keys of clients of Redis.
type keyNodes struct {
	binary, dir string
	args        []string
	founders    int
	joins       string
	nodes       []*keyNode
	http        *http.Client
	keys        int
	profiles    string // directory for CPU profiles while a node joins; "" for none
}

// keyNode is one of them, with its addresses.
type keyNode struct {
	*proc
	name, api, redis, cluster, debug string
}

// keyspaceStatus is what is read of a keyspace's status.
type keyspaceStatus struct {
	Shards, Settled int
	Nodes           []struct {
		Node            string
		Leads, Replicas int
	}
}

const (
	// clusterKeys is the keyspace of clients that name none.
	clusterKeys    = "/v1/keyspaces/default"
	keyspaceShards = 1024
	profileSeconds = 5
)

// startKeyNodes founds a cluster of so many nodes, with a keyspace that has replicas on all of them.
func startKeyNodes(ctx context.Context, o *shardingOptions, count int) (*keyNodes, error) {
	dir, err := os.MkdirTemp(o.dir, "nodes-")
	if err != nil {
		return nil, err
	}
	k := &keyNodes{
		binary: o.paceline, dir: dir, args: o.pacelineArgs, founders: count, http: &http.Client{Timeout: attemptDeadline},
		keys: o.keys, profiles: o.profiles,
	}
	gossip, err := freePorts(count)
	if err != nil {
		return nil, err
	}
	var join []string
	for _, port := range gossip {
		join = append(join, local(port))
	}
	k.joins = strings.Join(join, ",")
	for _, port := range gossip {
		if err := k.add(port); err != nil {
			k.stop()
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, startDeadline)
	defer cancel()
	if err = k.putKeyspace(ctx, clusterKeys, count); err == nil {
		err = k.settled(ctx, "default", count)
	}
	if err != nil {
		k.stop()
		return nil, fmt.Errorf("start %d nodes: %w\n%s", count, err, k.nodes[0].lastLog())
	}
	return k, nil
}

func local(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// add starts one more node.
func (k *keyNodes) add(gossip int) error {
	ports, err := freePorts(5)
	if err != nil {
		return err
	}
	name := fmt.Sprintf("n%d", len(k.nodes)+1)
	n := &keyNode{name: name, api: local(ports[0]), redis: local(ports[1]), cluster: local(ports[2]), debug: local(ports[3])}
	n.proc = &proc{binary: k.binary, log: filepath.Join(k.dir, name+".log"), args: append([]string{
		"agent", "--name", name, "--data-dir", filepath.Join(k.dir, name), "--api-addr", n.api, "--peer-addr", local(ports[4]),
		"--gossip-addr", local(gossip), "--redis-addr", n.redis, "--redis-cluster-addr", n.cluster, "--debug-addr", n.debug,
		"--traffic-addr", "off", "--bootstrap-expect", strconv.Itoa(k.founders), "--join", k.joins,
	}, k.args...)}
	k.nodes = append(k.nodes, n)
	return n.start()
}

func (k *keyNodes) stop() {
	for _, n := range k.nodes {
		n.stop()
	}
	_ = os.RemoveAll(k.dir)
}

// call is one request to the API of the first node that runs.
func (k *keyNodes) call(ctx context.Context, method, path string, body, into any) error {
	for _, n := range k.nodes {
		if n.Running() {
			return callAPI(ctx, k.http, n.api, method, path, body, into)
		}
	}
	return errors.New("no node runs")
}

// putKeyspace makes a keyspace with replicas on so many nodes, once these are there.
func (k *keyNodes) putKeyspace(ctx context.Context, path string, replicas int) error {
	var last error
	err := poll(ctx, 20*time.Millisecond, func() bool {
		var nodes struct{ Items []struct{ State string } }
		if last = k.call(ctx, http.MethodGet, "/v1/nodes", nil, &nodes); last != nil || len(nodes.Items) < replicas {
			return false
		}
		last = k.call(ctx, http.MethodPut, path, map[string]int{"replicas": replicas, "shards": keyspaceShards}, nil)
		return last == nil
	})
	return errors.Join(err, last)
}

// settled waits until every shard of a keyspace is where it should be, on so many nodes in all.
func (k *keyNodes) settled(ctx context.Context, keyspace string, nodes int) error {
	var st keyspaceStatus
	var last error
	err := poll(ctx, 100*time.Millisecond, func() bool {
		st = keyspaceStatus{}
		last = k.call(ctx, http.MethodGet, "/v1/keyspaces/"+keyspace+"/status?consistency=strong", nil, &st)
		return last == nil && st.Settled == st.Shards && len(st.Nodes) == nodes
	})
	if err != nil {
		return errors.Join(err, last, fmt.Errorf("the shards are not where they should be: %+v", st))
	}
	return nil
}

// name implements [keySystem].
func (k *keyNodes) name() string { return ours }

// cpu implements [keySystem].
func (k *keyNodes) cpu() (time.Duration, error) { return cpuTime(k.pids()) }

// join implements [keySystem]. Every replica of a key that the node gets is a copy.
func (k *keyNodes) join(ctx context.Context) (float64, error) {
	gossip, err := freePorts(1)
	if err != nil {
		return 0, err
	}
	if err := k.add(gossip[0]); err != nil {
		return 0, err
	}
	added := k.nodes[len(k.nodes)-1]
	defer k.saveProfiles(ctx, "joining", k.nodes[0], added)()
	if err := k.settled(ctx, "default", len(k.nodes)); err != nil {
		return 0, err
	}
	var st keyspaceStatus
	if err := k.call(ctx, http.MethodGet, clusterKeys+"/status?consistency=strong", nil, &st); err != nil {
		return 0, err
	}
	for _, n := range st.Nodes {
		if n.Node == added.name {
			return float64(n.Replicas) / float64(st.Shards) * float64(k.keys), nil
		}
	}
	return 0, fmt.Errorf("%s has no shards", added.name)
}

// client returns one that knows which node has a key.
func (k *keyNodes) client() *redis.ClusterClient {
	var addrs []string
	for _, n := range k.nodes {
		addrs = append(addrs, n.cluster)
	}
	return redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs})
}

func (k *keyNodes) pids() []int {
	var pids []int
	for _, n := range k.nodes {
		if n.Running() {
			pids = append(pids, n.Pid())
		}
	}
	return pids
}

// kill ends a node as a crash does.
func (n *keyNode) kill() error {
	err := n.Signal(syscall.SIGKILL)
	<-n.Exited()
	return err
}

// profile asks for one of Go's profiles.
func (n *keyNode) profile(ctx context.Context, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.debug+"/debug/pprof/"+path, nil)
	if err != nil {
		return nil, err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = res.Body.Close() }()
	return io.ReadAll(io.LimitReader(res.Body, maxProfile))
}

// saveProfiles writes CPU profiles of nodes, if they are asked for, and returns what waits for them. The nodes may have
// just been started.
func (k *keyNodes) saveProfiles(ctx context.Context, when string, list ...*keyNode) (wait func()) {
	var wg sync.WaitGroup
	for _, n := range list {
		if k.profiles == "" {
			break
		}
		wg.Go(func() {
			if pause(ctx, time.Second) != nil {
				return
			}
			if p, err := n.profile(ctx, fmt.Sprintf("profile?seconds=%d", profileSeconds)); err == nil {
				_ = os.WriteFile(filepath.Join(k.profiles, n.name+"-"+when+".cpu"), p, 0o644)
			}
		})
	}
	return wg.Wait
}

// liveHeap returns what is reachable in a node's memory, after a collection.
func (n *keyNode) liveHeap(ctx context.Context) (int64, error) {
	p, err := n.profile(ctx, "heap?gc=1&debug=1")
	if err != nil {
		return 0, err
	}
	_, rest, found := strings.Cut(string(p), "\n# HeapAlloc = ")
	if !found {
		return 0, errors.New("the profile does not tell the size of the heap")
	}
	size, _, _ := strings.Cut(rest, "\n")
	return strconv.ParseInt(size, 10, 64)
}

// written is how many bytes a process has written, to its disk and to other processes.
func written(pid int) (int64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, "wchar: "); ok {
			return strconv.ParseInt(strings.TrimSpace(rest), 10, 64)
		}
	}
	return 0, fmt.Errorf("/proc/%d/io does not tell what was written", pid)
}

// plain returns a client that asks this node for all keys, once each.
func (n *keyNode) plain(timeout time.Duration) *redis.Client {
	return redis.NewClient(&redis.Options{Addr: n.redis, MaxRetries: -1, DialTimeout: timeout, ReadTimeout: timeout, ContextTimeoutEnabled: true})
}

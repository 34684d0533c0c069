package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// The group of the counter service, which is also its shard map, and the keyspace with its data.
const (
	counterGroup  = "counter"
	counterData   = counterGroup + "-data"
	counterShards = 256
)

// counterCluster is the counter service on three nodes of Paceline, with one instance on each.
type counterCluster struct {
	stack
	cluster *cluster
	// api is the node that is asked.
	api int
}

// counterInstance is an instance with its node.
type counterInstance struct {
	instance
	Node string
}

// ownedShard is what is read of a shard of the map or of the data.
type ownedShard struct {
	Epoch              uint64
	State, Owner, Node string
	InSync, Target     []string
}

// startCounterCluster runs the service with turns if system has them, or else with the storage protocol of durable keys. A
// binary without that runs it on a stored keyspace.
func startCounterCluster(ctx context.Context, system *paceline, self, dir string) (*counterCluster, error) {
	help, err := fullHelpOf(system.path, "agent")
	if err != nil {
		return nil, err
	}

	proxied := *system
	proxied.isProxy = true
	proxied.hasKeysPort = strings.Contains(help, "--keys-port")
	proxied.args = slices.Concat(system.args, []string{"--allow", self, "--redis-addr", "off", "--redis-cluster-addr", "off"})
	running, err := launch(ctx, &proxied, dir)
	if running == nil {
		return nil, err
	}

	c := newCounterCluster(ours, running)
	store := storeKeyspace
	switch {
	case system.hasIndexes:
		c.name, store = stackTurns, storeIndexes
	case system.hasListeners:
		c.name, store = stackTurns, storeListeners
	case system.hasLargeValues:
		c.name, store = stackTurns, storeLarge
	case system.hasTasks:
		c.name, store = stackTurns, storeTasks
	case system.hasTurns:
		c.name, store = stackTurns, stackTurns
	case proxied.hasKeysPort:
		store = storeDurable
	}

	if system.hasBatches {
		c.name = stackBatches
	}
	c.useTLS(system.certs)

	if err == nil {
		err = c.deploy(ctx, self, store)
	}
	if err != nil {
		defer c.close()
		return nil, fmt.Errorf("start the counters: %w\n%s", err, running.nodes[0].lastLog())
	}
	return c, nil
}

// newCounterCluster connects to the proxies of nodes that have no service yet.
func newCounterCluster(name string, running *cluster) *counterCluster {
	c := &counterCluster{cluster: running, stack: stack{name: name, procs: running.nodes}}
	c.stop = func() {
		for _, p := range running.nodes {
			_ = p.Kill() // a graceful shutdown would wait for moves
		}
		running.stop()
	}
	c.connect(running.nodes[0].traffic, running.nodes[1].traffic, running.nodes[2].traffic)
	return c
}

func (c *counterCluster) deploy(ctx context.Context, self, store string) error {
	isDurable := store != storeKeyspace
	route := map[string]any{"key": "path:2", "durable": true}
	if !isDurable {
		route = map[string]any{"key": "path:2", "keyspace": counterGroup}
	}

	template := map[string]any{
		"driver": "process", "command": self, "args": []string{"counter", store},
		"healthCheck": map[string]any{"type": "http", "path": "/healthz", "interval": "1s", "fall": 10},
	}
	if store == stackTurns || store == storeLarge { // older releases refuse the field
		template["turns"] = true
	}
	if store == storeIndexes {
		template["turns"], template["handles"] = true, []string{"questions"}
	}
	if store == storeListeners {
		template["turns"], template["handles"] = true, []string{"listeners"}
	}
	if store == storeTasks {
		template["turns"], template["handles"] = true, []string{"tasks"}
		route["taskConcurrency"] = slowTasks
	}
	if c.name == stackBatches {
		handles, _ := template["handles"].([]string)
		template["handles"] = append(handles, "batches")
	}

	type resource struct {
		path string
		body map[string]any
	}
	resources := []resource{
		{"/v1/templates/" + counterGroup, template},
		{"/v1/groups/" + counterGroup, map[string]any{
			"template": counterGroup, "minSize": 0, "maxSize": 2 * nodes, "desired": nodes, "service": map[string]any{"routeByShard": route},
		}},
	}
	if err := await(ctx, "three nodes", func() error { return c.checkNodes(ctx) }); err != nil {
		return err
	}
	put := func(r resource) error { // a new cluster refuses features until it has raised its level
		return await(ctx, r.path, func() error { return c.call(ctx, http.MethodPut, r.path, r.body, nil) })
	}
	if err := errors.Join(put(resources[0]), put(resources[1])); err != nil {
		return err
	}

	if !isDurable { // these owners release no shards, so all must be there first
		err := errors.Join(
			await(ctx, "the instances", func() error { return c.checkSize(ctx, nodes) }),
			put(resource{"/v1/keyspaces/" + counterGroup, map[string]any{"owners": counterGroup, "shards": counterShards}}),
			put(resource{"/v1/keyspaces/" + counterData, map[string]any{"shards": counterShards}}))
		if err != nil {
			return err
		}
	}
	if err := c.awaitSettled(ctx, nodes); err != nil {
		return err
	}
	return c.awaitWrites(ctx)
}

func (c *counterCluster) call(ctx context.Context, method, path string, body, into any) error {
	ctx, cancel := context.WithTimeout(ctx, attemptDeadline)
	defer cancel()
	return callAPI(ctx, http.DefaultClient, c.cluster.endpoints[c.api], method, path, body, into)
}

// checkNodes passes when all nodes are ready and vote, so that the cluster survives the loss of any.
func (c *counterCluster) checkNodes(ctx context.Context) error {
	var list struct{ Items []struct{ State string } }
	if err := c.call(ctx, http.MethodGet, "/v1/nodes", nil, &list); err != nil {
		return err
	}

	ready := slices.DeleteFunc(list.Items, func(n struct{ State string }) bool { return n.State != "ready" })
	if len(ready) < nodes {
		return fmt.Errorf("%d are ready", len(ready))
	}
	return nil
}

// healthy returns the instances that serve.
func (c *counterCluster) healthy(ctx context.Context) ([]counterInstance, error) {
	var status struct{ Instances []counterInstance }
	err := c.call(ctx, http.MethodGet, "/v1/groups/"+counterGroup+"/status", nil, &status)
	return slices.DeleteFunc(status.Instances, func(i counterInstance) bool { return i.State != "running" || i.Health != "healthy" }), err
}

// checkSize passes when the group has so many healthy instances, and notes their processes.
func (c *counterCluster) checkSize(ctx context.Context, size int) error {
	list, err := c.healthy(ctx)
	if err == nil && len(list) != size {
		return fmt.Errorf("%d of %d instances are healthy", len(list), size)
	}

	c.instances = nil
	for _, i := range list {
		c.instances = append(c.instances, withChildren(i.PID)...)
	}
	return err
}

func (c *counterCluster) shards(ctx context.Context, keyspace string) ([]ownedShard, error) {
	var list struct{ Items []ownedShard }
	err := c.call(ctx, http.MethodGet, "/v1/keyspaces/"+keyspace+"/shards?limit=1000&consistency=strong", nil, &list)
	if err == nil && len(list.Items) != counterShards {
		err = fmt.Errorf("keyspace %s has %d shards", keyspace, len(list.Items))
	}
	return list.Items, err
}

// shardOfCounter is the number of a key's shard, in the map and in the data.
func shardOfCounter(key string) int { return slotOf(key) * counterShards / slots }

// awaitSettled waits until so many instances own the keys, and no shard of the map or of the data has moved for a while.
func (c *counterCluster) awaitSettled(ctx context.Context, size int) error {
	calm := 0
	return await(ctx, "the shards", func() error {
		if err := errors.Join(c.checkSize(ctx, size), c.checkOwners(ctx, size), c.checkData(ctx)); err != nil {
			calm = 0
			return err
		}
		if calm++; calm < calmPolls {
			return errors.New("they have just moved")
		}
		return nil
	})
}

func (c *counterCluster) checkOwners(ctx context.Context, size int) error {
	shards, err := c.shards(ctx, counterGroup)
	owners := map[string]bool{}
	for n, shard := range shards {
		if shard.State != "owned" {
			return fmt.Errorf("shard %d of the map is %s", n, shard.State)
		}
		if time.Since(time.UnixMilli(int64(shard.Epoch))) < leaderFollows {
			return fmt.Errorf("shard %d of the map has just got its owner", n)
		}
		owners[shard.Owner] = true
	}

	if err == nil && len(owners) != size {
		return fmt.Errorf("%d of %d instances own shards", len(owners), size)
	}
	return err
}

func (c *counterCluster) checkData(ctx context.Context) error {
	shards, err := c.shards(ctx, counterData)
	for n, shard := range shards {
		if len(shard.InSync) < nodes || len(shard.Target) < nodes || shard.Node != shard.Target[0] {
			return fmt.Errorf("shard %d of the data is moving: %+v", n, shard)
		}
	}
	return err
}

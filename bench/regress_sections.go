package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"
)

// regressSection is one part of the comparison with a release.
type regressSection struct {
	name    string
	measure func(ctx context.Context, p *pair) error
}

// regressSections are in the order in which they run. Those that need a quiet cluster come first.
func regressSections() []regressSection {
	return []regressSection{
		{"idle", compareIdle},
		{"deploy", compareDeploys},
		{"read", compareReads},
		{"session", compareSessions},
		{"write", compareWrites},
		{"durable", compareDurableWrites},
		{"turns", compareTurns},
		{"proxy", compareProxies},
	}
}

var idleMemory = key{"idle", "RSS a node", "MiB", median}

// clusterSides are the pair's clusters, without a load.
func (p *pair) clusterSides() [2]side {
	return [2]side{{nodes: p.clusters[0].nodes}, {nodes: p.clusters[1].nodes}}
}

func compareIdle(ctx context.Context, p *pair) error {
	if err := p.startClusters(ctx); err != nil {
		return err
	}
	if err := pause(ctx, regressSettling); err != nil {
		return err
	}

	used, err := p.cpuDuring("idle", p.clusterSides(), func() error { return pause(ctx, regressIdle) })
	if err != nil {
		return err
	}

	var cpu, rss [2]float64
	for k, c := range p.clusters {
		cpu[k] = ms(used[k]) / regressIdle.Seconds() / nodes
		if rss[k], err = c.rss(); err != nil {
			return err
		}
	}
	p.record(key{"idle", "CPU a node", "ms/s", median}, cpu)
	p.record(idleMemory, rss)
	return nil
}

// compareDeploys runs both deploys at once, because they mostly wait.
func compareDeploys(ctx context.Context, p *pair) error {
	if err := p.startClusters(ctx); err != nil {
		return err
	}

	var seconds [2]float64
	deployBoth := func(version int) error {
		return p.atOnce(func(k int) error {
			began := time.Now()
			err := p.clusters[k].deploy(ctx, version)
			seconds[k] = time.Since(began).Seconds()
			return err
		})
	}
	if err := deployBoth(1); err != nil {
		return err
	}

	used, err := p.cpuDuring("deploy", p.clusterSides(), func() error { return deployBoth(2) })
	if err != nil {
		return err
	}
	p.record(key{"deploy", "CPU of three nodes", "ms", median}, [2]float64{ms(used[0]), ms(used[1])})
	p.record(key{"deploy", "time", "s", median}, seconds)
	return nil
}

// deploy gives a group the next version of its template, and waits until only healthy instances of that version run.
func (c *cluster) deploy(ctx context.Context, version int) error {
	const name = "deployed"
	ctx, cancel := context.WithTimeout(ctx, churnDeadline)
	defer cancel()

	// A follower would forward each request, and so the side's CPU time would depend on which node leads.
	leader, err := c.leader(ctx, c.endpoints)
	if err != nil {
		return err
	}
	call := func(method, path string, body, into any) error {
		return callAPI(ctx, http.DefaultClient, c.endpoints[leader], method, path, body, into)
	}

	template := map[string]any{
		"driver": "process", "command": "@sample", "environment": map[string]string{"RELEASE": strconv.Itoa(version)},
		"healthCheck": map[string]any{"type": "http", "path": "/healthz", "interval": "1s", "fall": 10},
		"stop":        map[string]any{"grace": drainGrace.String()},
	}
	group := map[string]any{
		"template": name, "version": version, "minSize": 0, "maxSize": deployedInstances, "desired": deployedInstances,
		"service": map[string]any{"hosts": []string{name + ".test"}},
		"update":  map[string]any{"maxSurge": deployedInstances / 2, "bake": deployBake.String()},
	}
	if err := call(http.MethodPut, "/v1/templates/"+name, template, nil); err != nil {
		return err
	}
	if err := call(http.MethodPut, "/v1/groups/"+name, group, nil); err != nil {
		return err
	}

	var st groupStatus
	var last error
	err = poll(ctx, quickPoll, func() bool {
		last = call(http.MethodGet, "/v1/groups/"+name+"/status", nil, &st)
		return last == nil && st.Converged && st.Version == version && st.Healthy == deployedInstances
	})
	if err != nil {
		return fmt.Errorf("version %d is not deployed: %s: %w", version, st.Explanation, errors.Join(err, last))
	}
	return nil
}

func compareReads(ctx context.Context, p *pair) error {
	return p.compareAPI(ctx, "read", readsPerTurn, func(c *paceConn, _ int) error {
		return c.get(0, stickyName, true, attemptDeadline)
	})
}

func compareSessions(ctx context.Context, p *pair) error {
	return p.compareAPI(ctx, "session", writesPerTurn, func(c *paceConn, n int) error {
		_, err := c.send(http.MethodPost, fmt.Sprintf("/v1/groups/%s/sessions/s%d/route", stickyName, n), "", attemptDeadline)
		return err
	})
}

func compareWrites(ctx context.Context, p *pair) error {
	return p.compareAPI(ctx, "write", writesPerTurn, func(c *paceConn, n int) error {
		return c.put(0, objectName(n%readKeys), valueOf(n, 0), "", attemptDeadline)
	})
}

// compareAPI sends both clusters the same requests, numbered from 0, from clients that are spread over the nodes.
func (p *pair) compareAPI(ctx context.Context, section string, perTurn int, request func(c *paceConn, n int) error) error {
	if err := p.startClusters(ctx); err != nil {
		return err
	}

	sides := p.clusterSides()
	for k, c := range p.clusters {
		conns, err := c.connect(saturationConns)
		if err != nil {
			return err
		}
		defer closeAll(conns)

		sides[k].work = func(turn int) error {
			return spread(saturationConns, perTurn, func(client, i int) error {
				return request(conns[client%nodes].(*paceConn), turn*perTurn+i)
			})
		}
	}
	return p.inTurns(ctx, key{section, "CPU of three nodes", "µs", median}, sides, perTurn)
}

// compareDurableWrites counts through the counter service. A release without durable keys runs it as its users had to: routed
// by shard, with conditional writes to a stored keyspace.
func compareDurableWrites(ctx context.Context, p *pair) error {
	return p.compareCounters(ctx, key{"durable", "CPU of three nodes", "µs", median}, false)
}

// compareTurns counts with turns. A release without them runs the storage protocol, which leaves more of the work to the
// program, so the instances' CPU time counts too.
func compareTurns(ctx context.Context, p *pair) error {
	return p.compareCounters(ctx, key{"turns", "CPU of three nodes and instances", "µs", median}, true)
}

func (p *pair) compareCounters(ctx context.Context, row key, wantsTurns bool) error {
	p.stopClusters()

	var sides [2]side
	var stacks [2]*counterCluster
	for k, name := range p.names {
		help, err := fullHelpOf(p.binaries[name], "deploy")
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}

		system := &paceline{path: p.binaries[name], profiled: p.profiles != "", hasTurns: wantsTurns && strings.Contains(help, "--turns")}
		c, err := startCounterCluster(ctx, system, p.self, p.dir)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		defer c.close()

		stacks[k] = c
		sides[k] = side{nodes: c.procs, work: func(int) error {
			return spread(saturationConns, writesPerTurn, func(client, i int) error { return c.add(client, counterKey(i)) })
		}}
		if wantsTurns {
			sides[k].instances = c.instances
		}
	}

	if err := p.inTurns(ctx, row, sides, writesPerTurn); err != nil {
		return err
	}
	return p.atOnce(func(k int) error { return stacks[k].verify() })
}

// compareProxies uses the stage of the routing comparison: a single node on a processor of its own.
func compareProxies(ctx context.Context, p *pair) error {
	p.stopClusters()

	routing := &routeOptions{dir: p.dir, self: p.self, profiles: p.profiles}
	routing.cpus, _ = divide(p.cpus)
	if err := pin([]int{os.Getpid()}, routing.cpus.load); err != nil {
		return err
	}
	defer func() { _ = pin([]int{os.Getpid()}, p.cpus) }() // they were this process's a moment ago

	var sides [2]side
	for k, name := range p.names {
		st, err := openStage(ctx, routing, &paceProxy{name, p.binaries[name]}, setup{})
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		defer st.close()

		c := newPaceConn(st.addr, saturationConns)
		defer c.close()

		sides[k] = side{nodes: []*proc{st.fleet.agent}, work: func(int) error {
			return spread(saturationConns, readsPerTurn, func(_, _ int) error {
				_, err := c.send(http.MethodGet, "/", "", attemptDeadline)
				return err
			})
		}}
	}
	return p.inTurns(ctx, key{"proxy", "CPU a request", "µs", median}, sides, readsPerTurn)
}

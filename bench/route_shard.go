package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"
)

// measureShard compares routing by shard with sticky sessions, on the same node and origins. A repetition has two
// pairs, in opposite orders, so the default five make ten.
func measureShard(ctx context.Context, o *routeOptions, st *stage, r *report) error {
	keyspace := map[string]any{"owners": fleetGroup, "shards": stickyCookies}
	if err := st.fleet.call(ctx, http.MethodPut, "/v1/keyspaces/rooms", keyspace, nil); err != nil {
		return err
	}

	const sticky, byShard = 0, 1
	prepare := [...]func(context.Context, *stage) (string, error){sticky: prepareSticky, byShard: prepareShards}
	for _, order := range [][]int{{sticky, byShard}, {byShard, sticky}} {
		var cost [2]float64
		for _, kind := range order {
			script, err := prepare[kind](ctx, st)
			if err != nil {
				return err
			}
			res, cpu, err := loadWrk(ctx, o, st, "/", script, saturationConns)
			if err != nil {
				return err
			}
			cost[kind] = perRequest(cpu, res.requests)
			r.add(st.name, key{"shard", "failed", "", sum}, float64(res.failed))
		}

		r.add(st.name, key{"shard", "CPU a sticky request", "µs", median}, cost[sticky])
		r.add(st.name, key{"shard", "CPU a request by shard", "µs", median}, cost[byShard])
		r.add(st.name, key{"shard", "by shard over sticky", "%", median}, 100*cost[byShard]/cost[sticky])
		o.log("  %s: CPU %.1f µs a request by shard, %.1f sticky: %.3f×", st.name, cost[byShard], cost[sticky], cost[byShard]/cost[sticky])
	}
	return nil
}

// roomPaths are the paths of both loads.
func roomPaths() (paths []string) {
	for n := range stickyCookies {
		paths = append(paths, fmt.Sprintf("/rooms/room-%d/messages", n))
	}
	return paths
}

// prepareSticky makes the service sticky, and returns the script of its load.
func prepareSticky(ctx context.Context, st *stage) (script string, err error) {
	service := map[string]any{"stickiness": map[string]any{"strategy": "sticky"}, "routeByShard": nil}
	if err := st.switchService(ctx, service, true); err != nil {
		return "", err
	}
	cookies, err := gatherCookies(st.addr, stickyCookies)
	if err != nil {
		return "", err
	}
	return requestScript(st.dir, roomPaths(), cookies)
}

// prepareShards routes the service by shard, proves that the keys reach all origins, and returns the script of its load.
func prepareShards(ctx context.Context, st *stage) (script string, err error) {
	if err := st.switchService(ctx, map[string]any{"routeByShard": map[string]any{"keyspace": "rooms", "key": "path:2"}}, false); err != nil {
		return "", err
	}

	cli := &http.Client{Timeout: attemptDeadline}
	defer cli.CloseIdleConnections()
	var reached []string
	for _, path := range roomPaths() {
		origin, err := getWith(cli, "http://"+st.addr+path, "")
		if err != nil {
			return "", err
		}
		if !slices.Contains(reached, origin) {
			reached = append(reached, origin)
		}
	}
	if len(reached) != origins {
		return "", fmt.Errorf("the keys reach %d of %d origins", len(reached), origins)
	}
	return requestScript(st.dir, roomPaths(), nil)
}

// switchService replaces the service, and waits until the proxy treats a request without a key accordingly.
func (st *stage) switchService(ctx context.Context, service any, servesRoot bool) error {
	ctx, cancel := context.WithTimeout(ctx, proxyDeadline)
	defer cancel()
	if err := st.fleet.put(ctx, service, "service.routeByShard.key"); err != nil {
		return err
	}
	return poll(ctx, 5*time.Millisecond, func() bool { return answersOK("http://"+st.addr+"/") == servesRoot })
}

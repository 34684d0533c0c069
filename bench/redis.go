package main

import (
	"context"
	"encoding/csv"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// redisLoads are what redis-benchmark is asked for.
var redisLoads = []struct {
	name string
	args string
}{
	{"c=64", "-c 64 -n 100000"},
	{"c=64 -P 16", "-c 64 -n 500000 -P 16"},
}

// runRedis is "paceline-bench redis": one node against one redis-server, by redis-benchmark. Both keep the data in memory.
func runRedis(ctx context.Context, args []string) error {
	f := flag.NewFlagSet("redis", flag.ContinueOnError)
	binary := f.String("paceline", "bin/paceline", "the paceline binary")
	reps := f.Int("reps", 3, "how often each load is measured")
	if err := f.Parse(args); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "paceline-bench-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	ports, err := freePorts(5)
	if err != nil {
		return err
	}
	at := func(n int) string { return local(ports[n]) }
	servers := []*proc{
		{binary: *binary, log: filepath.Join(dir, "paceline.log"), args: []string{
			"agent", "--name", "n1", "--data-dir", filepath.Join(dir, "n1"), "--api-addr", at(0), "--peer-addr", at(1), "--gossip-addr", at(2),
			"--traffic-addr", "off", "--redis-addr", at(3), "--redis-cluster-addr", "off",
		}},
		{binary: "redis-server", log: filepath.Join(dir, "redis.log"), args: []string{"--port", strconv.Itoa(ports[4]), "--save", "", "--dir", dir}},
	}
	for _, s := range servers {
		if err := s.start(); err != nil {
			return fmt.Errorf("%s: %w; on Debian: apt-get install redis-server redis-tools", s.binary, err)
		}
		defer s.stop()
	}
	create := func() bool {
		return exec.CommandContext(ctx, *binary, "keyspace", "create", "default", "--shards", "1024", "--in-memory", "--replicas", "1", "--endpoint", at(0)).Run() == nil
	}
	if err := poll(ctx, 50*time.Millisecond, create); err != nil {
		return fmt.Errorf("create a keyspace: %w", err)
	}
	fmt.Println("load          command  paceline/s   redis/s  ratio")
	var results = map[string][2][]float64{}
	for range *reps {
		for _, load := range redisLoads {
			for n, port := range []int{ports[3], ports[4]} {
				rates, err := redisBenchmark(ctx, port, strings.Fields(load.args))
				if err != nil {
					return fmt.Errorf("%w\n%s", err, servers[n].lastLog())
				}
				for command, rate := range rates {
					both := results[load.name+command]
					both[n] = append(both[n], rate)
					results[load.name+command] = both
				}
			}
		}
	}
	for _, load := range redisLoads {
		for _, command := range []string{"SET", "GET"} {
			both := results[load.name+command]
			mine, theirs := median.of(both[0]), median.of(both[1])
			fmt.Printf("%-12s  %-7s  %10.0f  %8.0f  %5.2f\n", load.name, command, mine, theirs, mine/theirs)
		}
	}
	return nil
}

// redisBenchmark returns the rates by command. It waits until the server takes writes.
func redisBenchmark(ctx context.Context, port int, args []string) (map[string]float64, error) {
	ready := func() bool {
		out, err := exec.CommandContext(ctx, "redis-cli", "-p", strconv.Itoa(port), "set", "first", "1").Output()
		return err == nil && strings.HasPrefix(string(out), "OK")
	}
	if err := poll(ctx, 50*time.Millisecond, ready); err != nil {
		return nil, err
	}
	args = append([]string{"-p", strconv.Itoa(port), "-d", "100", "-r", "1000000", "-t", "set,get", "--csv"}, args...)
	out, err := exec.CommandContext(ctx, "redis-benchmark", args...).Output()
	if err != nil {
		return nil, err
	}
	rows, err := csv.NewReader(strings.NewReader(string(out))).ReadAll()
	if err != nil || len(rows) != 3 {
		return nil, errors.Join(err, fmt.Errorf("redis-benchmark has printed %q", out))
	}
	rates := map[string]float64{}
	for _, row := range rows[1:] {
		if rates[row[0]], err = strconv.ParseFloat(row[1], 64); err != nil {
			return nil, err
		}
	}
	return rates, nil
}

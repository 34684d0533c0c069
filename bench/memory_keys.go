package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	// restTime lets a node notice that a load has ended, and give its memory back.
	restTime = 15 * time.Second
	// scatter is a prime that spreads consecutive numbers over all keys.
	scatter = 2654435761
)

// patientNodes keeps a saturated machine from causing elections.
var patientNodes = []string{"--profile", "wan"}

// keySide is the cluster of one binary.
type keySide struct {
	*keyNodes
	side   string
	client *redis.ClusterClient
	// next is where the next load goes on in the scattered order.
	next int
}

// keySides take turns, so that other work on the machine affects both alike.
type keySides []*keySide

// startKeySide starts a cluster that can save backups.
func startKeySide(ctx context.Context, o *memoryOptions, side string) (*keySide, error) {
	k, err := startKeyNodes(ctx, &shardingOptions{paceline: o.binaries[side], pacelineArgs: patientNodes, dir: o.dir, keys: o.keys}, nodes)
	if err != nil {
		return nil, err
	}

	s := &keySide{keyNodes: k, side: side, client: k.patientClient()}
	if err := s.cli(ctx, "cluster", "recovery-key", "recovery.key"); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *keySide) close() {
	_ = s.client.Close()
	s.stop()
}

func measureKeyCosts(ctx context.Context, o *memoryOptions, r *report) error {
	var sides keySides
	for _, side := range []string{ours, baseline} {
		s, err := startKeySide(ctx, o, side)
		if err != nil {
			return err
		}
		defer s.close()
		sides = append(sides, s)
	}

	if err := sides.measureGrowth(ctx, o, r); err != nil {
		return err
	}
	if err := measureRedisGrowth(ctx, o, r); err != nil {
		return err
	}

	for _, load := range []struct {
		name  string
		count int
		run   func(s *keySide) error
	}{
		{"a pipelined GET", o.keys / 2, func(s *keySide) error { return s.send(ctx, o.keys/2, getKey) }},
		{"a pipelined SET", o.keys / 10, func(s *keySide) error { return s.send(ctx, o.keys/10, setKey) }},
		{"a backup, for each key", o.keys, func(s *keySide) error { return s.saveBackup(ctx) }},
	} {
		if err := sides.compareCPU(r, load.name, o.turns, load.count, load.run); err != nil {
			return err
		}
	}

	for turn := range o.turns {
		for n := range sides {
			if err := sides[(n+turn)%len(sides)].measureRestart(ctx, r); err != nil {
				return err
			}
		}
	}
	return nil
}

func (sides keySides) compareCPU(r *report, what string, turns, count int, run func(*keySide) error) error {
	logProgress("  %s", what)
	used := map[string]time.Duration{}
	for turn := range turns {
		for n := range sides {
			s := sides[(n+turn)%len(sides)]
			before, errBefore := s.cpu()
			errRun := run(s)
			after, errAfter := s.cpu()
			if err := errors.Join(errBefore, errRun, errAfter); err != nil {
				return fmt.Errorf("%s, %s: %w", what, s.side, err)
			}
			used[s.side] += after - before
		}
	}

	for side, cpu := range used { // the sum, because a large heap is collected seldom
		r.add(side, key{"keys", "CPU of three nodes, " + what, "µs", median}, perRequest(cpu, turns*count))
	}
	return nil
}

// rssAfter returns each side's mean RSS after a pause, in MiB.
func (sides keySides) rssAfter(ctx context.Context, d time.Duration) (map[string]float64, error) {
	err := pause(ctx, d)
	rss := map[string]float64{}
	for _, s := range sides {
		for _, n := range s.nodes {
			mib, errRSS := n.rssMiB()
			rss[s.side] += mib / nodes
			err = errors.Join(err, errRSS)
		}
	}
	return rss, err
}

func (sides keySides) measureGrowth(ctx context.Context, o *memoryOptions, r *report) error {
	empty, err := sides.rssAfter(ctx, restTime)
	if err != nil {
		return err
	}

	const turns = 10
	if err := sides.compareCPU(r, "a pipelined SET of a new key", turns, o.keys/turns, func(s *keySide) error { return s.send(ctx, o.keys/turns, setKey) }); err != nil {
		return err
	}

	full, err := sides.rssAfter(ctx, restTime)
	for side := range full {
		r.add(side, key{"keys", "growth of a node's RSS, for each key", "bytes", median}, (full[side]-empty[side])*(1<<20)/float64(o.keys))
	}
	return err
}

func measureRedisGrowth(ctx context.Context, o *memoryOptions, r *report) error {
	ports, err := freePorts(1)
	if err != nil {
		return err
	}
	server := &proc{binary: "redis-server", log: filepath.Join(o.dir, "redis.log"), args: []string{"--bind", "127.0.0.1", "--port", strconv.Itoa(ports[0]), "--save", "", "--dir", o.dir}}
	if err := server.start(); err != nil {
		return fmt.Errorf("%w; on Debian: apt-get install redis-server", err)
	}
	defer server.stop()

	c := redis.NewClient(&redis.Options{Addr: local(ports[0])})
	defer func() { _ = c.Close() }()
	if err := await(ctx, "redis-server", func() error { return c.Ping(ctx).Err() }); err != nil {
		return err
	}

	empty, errEmpty := server.rssMiB()
	errSend := sendScattered(ctx, c, o.keys, 0, o.keys, setKey)
	full, errFull := server.rssMiB()
	r.notes = append(r.notes, fmt.Sprintf("the RSS of redis-server grows by %.0f bytes for each key", (full-empty)*(1<<20)/float64(o.keys)))
	return errors.Join(errEmpty, errSend, errFull)
}

// patientClient returns a client that does not repeat a pipeline because the machine is saturated.
func (k *keyNodes) patientClient() *redis.ClusterClient {
	return redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{k.nodes[0].cluster}, ReadTimeout: time.Minute})
}

func setKey(ctx context.Context, p redis.Pipeliner, n int) { p.Set(ctx, keyName(n), keyValue(n, 1), 0) }

// getKey fails its pipeline if the key is missing.
func getKey(ctx context.Context, p redis.Pipeliner, n int) { p.Get(ctx, keyName(n)) }

// sendScattered sends a command for some keys, from a place on in an order in which each key comes once.
func sendScattered(ctx context.Context, c redis.Cmdable, keys, first, count int, command func(context.Context, redis.Pipeliner, int)) error {
	return eachBatch(ctx, count, func(from, to int) error {
		_, err := c.Pipelined(ctx, func(p redis.Pipeliner) error {
			for n := first + from; n < first+to; n++ {
				command(ctx, p, int(uint64(n)*scatter%uint64(keys)))
			}
			return nil
		})
		return err
	})
}

func (s *keySide) send(ctx context.Context, count int, command func(context.Context, redis.Pipeliner, int)) error {
	s.next += count
	return sendScattered(ctx, s.client, s.keys, s.next-count, count, command)
}

// cli runs a command of the side's own binary in the cluster's directory.
func (s *keySide) cli(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, s.binary, append(args, "--endpoint", s.nodes[0].api)...)
	cmd.Dir = s.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %w\n%s", args, err, out)
	}
	return nil
}

func (s *keySide) saveBackup(ctx context.Context) error {
	return s.cli(ctx, "backup", "save", "keys.backup")
}

// measureRestart kills a node, and counts its CPU time until it is ready again.
func (s *keySide) measureRestart(ctx context.Context, r *report) error {
	n := s.nodes[nodes-1]
	if err := errors.Join(n.kill(), n.start()); err != nil {
		return err
	}
	if err := await(ctx, "the restart of "+s.side, func() error { return callAPI(ctx, s.http, n.api, http.MethodGet, "/readyz", nil, nil) }); err != nil {
		return err
	}

	cpu, errCPU := cpuTime([]int{n.Pid()})
	peak, errPeak := n.peakMiB()
	r.add(s.side, key{"keys", "CPU of a node that restarts", "ms", median}, ms(cpu))
	r.add(s.side, key{"keys", "its most RSS meanwhile", "MiB", median}, peak)
	return errors.Join(errCPU, errPeak, s.settled(ctx, "default", nodes))
}

// measureRestore restores a backup into the cluster that has saved it, and then reads some of the keys.
func measureRestore(ctx context.Context, o *memoryOptions, r *report) error {
	s, err := startKeySide(ctx, o, ours)
	if err != nil {
		return err
	}
	defer s.close()

	if err := errors.Join(s.send(ctx, o.keys, setKey), s.saveBackup(ctx)); err != nil {
		return err
	}
	before, err := keySides{s}.rssAfter(ctx, restTime)
	if err != nil {
		return err
	}

	logProgress("  a restore")
	if err := s.cli(ctx, "backup", "restore", "keys.backup", "--recovery-key-file", "recovery.key", "--replace", "keyspace/default"); err != nil {
		return err
	}
	after, err := keySides{s}.rssAfter(ctx, time.Minute)
	r.add(ours, key{"restore", "RSS of a node before", "MiB", median}, before[ours])
	r.add(ours, key{"restore", "RSS a minute after, to that before", "×", median}, after[ours]/before[ours])
	return errors.Join(err, s.send(ctx, o.keys/10, getKey))
}

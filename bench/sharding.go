package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	moveDeadline  = 3 * time.Minute // of all moves after a node has come or gone
	idleKeyspaces = 8
	struckKeys    = 16 // of shards that a node leads, written to while it dies
	strikeTimeout = 250 * time.Millisecond
	maxProfile    = 64 << 20 // bytes of a profile
)

// shardingOptions are what the command line chooses.
type shardingOptions struct {
	paceline     string
	pacelineArgs []string
	parts        []string
	keys         int
	window       time.Duration // of the load without a move, and of each idle measurement
	away         time.Duration
	trials       int
	profiles     string
	dir          string
	log          func(format string, args ...any)
}

// runSharding is "paceline-bench sharding": what it costs when nodes that keep keys join, die and come back.
func runSharding(ctx context.Context, args []string) error {
	f := flag.NewFlagSet("sharding", flag.ContinueOnError)
	o := &shardingOptions{log: func(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }}
	f.StringVar(&o.paceline, "paceline", "bin/paceline", "the paceline binary")
	f.IntVar(&o.keys, "keys", 1_000_000, "how many keys there are")
	f.DurationVar(&o.window, "dur", 10*time.Second, "how long the load without a move and an idle cluster are measured")
	f.DurationVar(&o.away, "away", time.Minute, "how long a node is away that comes back")
	f.IntVar(&o.trials, "trials", 2, "how often the leader of a shard is killed, and frozen")
	f.StringVar(&o.profiles, "profiles", "", "directory for CPU profiles of two nodes while one joins, and for the time of each request")
	more := f.String("paceline-args", "", "more arguments of each paceline agent, separated by spaces")
	parts := f.String("run", "idle,one,faults,join,reshard,redis", "which parts to run")
	dir := f.String("dir", os.TempDir(), "where the nodes keep their data; a real disk, or fsync costs nothing")
	out := f.String("out", "bench/results/sharding.json", "the file for the results")
	if err := f.Parse(args); err != nil {
		return err
	}
	o.pacelineArgs, o.parts = strings.Fields(*more), strings.Split(*parts, ",")
	for _, part := range o.parts {
		if !slices.Contains(shardingParts, part) {
			return fmt.Errorf("there is no part %q; there are %s", part, strings.Join(shardingParts, ", "))
		}
	}
	if o.keys < batchKeys || o.trials < 1 {
		return fmt.Errorf("there must be at least %d keys and one trial", batchKeys)
	}
	if o.profiles != "" {
		if err := os.MkdirAll(o.profiles, 0o755); err != nil {
			return err
		}
	}

	var err error
	if o.dir, err = os.MkdirTemp(*dir, "paceline-bench-"); err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(o.dir) }()
	redis.SetLogger(quiet{})
	r := newReport()
	r.peer = redisCluster
	if r.env, err = shardingEnvironment(o); err != nil {
		return err
	}
	err = measureSharding(ctx, o, r)
	fmt.Println()
	if printErr := r.print(os.Stdout); err != nil || printErr != nil {
		return errors.Join(err, printErr)
	}
	return r.save(*out)
}

// quiet drops what the client library logs: it loses connections all the time here.
type quiet struct{}

// Printf implements the library's logger.
func (quiet) Printf(context.Context, string, ...any) {}

func shardingEnvironment(o *shardingOptions) (Environment, error) {
	fsync, err := fsyncMedian(o.dir)
	version, runErr := exec.Command(o.paceline, "version").Output()
	load, _ := os.ReadFile("/proc/loadavg")
	first, _, _ := strings.Cut(string(version), "\n")
	return Environment{
		Time: time.Now().UTC().Format(time.RFC3339), Command: strings.Join(os.Args, " "), CPUs: runtime.NumCPU(), Go: runtime.Version(),
		Kernel: kernel(), FsyncMs: ms(fsync), Systems: map[string]string{ours: first}, Load: strings.TrimSpace(string(load)),
	}, errors.Join(err, runErr)
}

var shardingParts = []string{"idle", "one", "faults", "join", "reshard", "redis"}

func measureSharding(ctx context.Context, o *shardingOptions, r *report) error {
	has := func(part string) bool { return slices.Contains(o.parts, part) }
	if has("idle") {
		if err := measureIdleKeyspaces(ctx, o, r); err != nil {
			return fmt.Errorf("idle: %w", err)
		}
	}
	if has("one") {
		if err := measureOneNode(ctx, o, r); err != nil {
			return fmt.Errorf("one node: %w", err)
		}
	}
	if has("faults") || has("join") {
		if err := measureNodes(ctx, o, r, has); err != nil {
			return err
		}
	}
	if has("reshard") {
		if err := measureReshards(ctx, o, r); err != nil {
			return fmt.Errorf("reshard: %w", err)
		}
	}
	if !has("redis") {
		return nil
	}
	for _, binary := range []string{"redis-server", "redis-cli"} {
		if _, err := exec.LookPath(binary); err != nil {
			o.log("Redis Cluster is not measured: %v; on Debian: apt-get install redis-server redis-tools", err)
			return nil
		}
	}
	c, err := startRedisCluster(ctx, o.dir)
	if err != nil {
		return fmt.Errorf("redis cluster: %w", err)
	}
	defer c.stop()
	keys, err := fillKeys(ctx, o, c)
	if err == nil {
		err = measureJoin(ctx, o, r, c, keys)
	}
	if err != nil {
		return fmt.Errorf("redis cluster: %w", err)
	}

	compareReshards(r)
	return nil
}

// measureIdleKeyspaces compares the processor time of idle nodes without and with keyspaces.
func measureIdleKeyspaces(ctx context.Context, o *shardingOptions, r *report) error {
	k, err := startKeyNodes(ctx, o, nodes)
	if err != nil {
		return err
	}
	defer k.stop()
	share := func() (float64, error) { // of a core, for each node
		if err := pause(ctx, o.window/2); err != nil {
			return 0, err
		}
		before, err := cpuTime(k.pids())
		if err != nil {
			return 0, err
		}
		if err := pause(ctx, o.window); err != nil {
			return 0, err
		}
		after, err := cpuTime(k.pids())
		return 100 * (after - before).Seconds() / o.window.Seconds() / nodes, err
	}
	without, err := share()
	if err != nil {
		return err
	}
	for n := range idleKeyspaces {
		name := fmt.Sprintf("idle-%d", n)
		if err := k.putKeyspace(ctx, "/v1/keyspaces/"+name, nodes); err != nil {
			return err
		}
		if err := k.settled(ctx, name, nodes); err != nil {
			return err
		}
	}
	with, err := share()
	if err != nil {
		return err
	}
	o.log("idle: %.2f %% of a core for each node, %.2f %% with %d keyspaces more", without, with, idleKeyspaces)
	r.add(ours, key{"idle", "CPU a node more for 8 keyspaces", "% of a core", median}, max(0, with-without))
	return nil
}

// measureOneNode takes the memory of a node with all keys, and the time after which it serves them when it was killed.
func measureOneNode(ctx context.Context, o *shardingOptions, r *report) error {
	k, err := startKeyNodes(ctx, o, 1)
	if err != nil {
		return err
	}
	defer k.stop()
	n := k.nodes[0]
	c := n.plain(attemptDeadline)
	defer func() { _ = c.Close() }()
	empty, err := n.liveHeap(ctx)
	if err != nil {
		return err
	}
	if err := newKeyset(o.keys).write(ctx, c, o.keys); err != nil {
		return err
	}
	if err := pause(ctx, time.Second); err != nil {
		return err
	}
	full, err := n.liveHeap(ctx)
	if err != nil {
		return err
	}
	r.add(ours, key{"one node", "live heap a key of 24 + 100 bytes", "bytes", median}, float64(full-empty)/float64(o.keys))
	if err := n.kill(); err != nil {
		return err
	}
	from := time.Now()
	if err := n.start(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, moveDeadline)
	defer cancel()
	if err := poll(ctx, 5*time.Millisecond, func() bool { return c.Get(ctx, keyName(o.keys-1)).Err() == nil }); err != nil {
		return err
	}
	r.add(ours, key{"one node", "restart until it serves", "s", median}, time.Since(from).Seconds())
	return nil
}

// measureNodes puts three nodes with all keys through faults, adds a fourth, and loses one.
func measureNodes(ctx context.Context, o *shardingOptions, r *report, has func(string) bool) error {
	k, err := startKeyNodes(ctx, o, nodes)
	if err != nil {
		return err
	}
	defer k.stop()
	keys, err := fillKeys(ctx, o, k)
	if err != nil {
		return err
	}
	if has("faults") {
		if err := measureAway(ctx, o, r, k, keys); err != nil {
			return fmt.Errorf("a node that was away: %w", err)
		}
		if err := measureStrikes(ctx, o, r, k); err != nil {
			return fmt.Errorf("leaders that fail: %w", err)
		}
	}
	if !has("join") {
		return nil
	}
	if err := measureJoin(ctx, o, r, k, keys); err != nil {
		return fmt.Errorf("a node that joins: %w", err)
	}
	if err := measureDeath(ctx, o, r, k, keys); err != nil {
		return fmt.Errorf("a node that dies: %w", err)
	}
	return nil
}

// measureAway has a node miss new values of a tenth of the keys, and counts what the others send until it has them.
func measureAway(ctx context.Context, o *shardingOptions, r *report, k *keyNodes, keys *keyset) error {
	c := k.client()
	defer func() { _ = c.Close() }()
	n := k.nodes[nodes-1]
	if err := n.kill(); err != nil {
		return err
	}
	back, changed := time.Now().Add(o.away), o.keys/10
	if err := keys.write(ctx, c, changed); err != nil {
		return err
	}
	if err := pause(ctx, time.Until(back)); err != nil {
		return err
	}
	sent := func() (sum int64, err error) {
		for _, other := range k.nodes[:nodes-1] {
			w, err := written(other.Pid())
			if err != nil {
				return 0, err
			}
			sum += w
		}
		return sum, nil
	}
	from, err := sent()
	if err != nil {
		return err
	}
	begin := time.Now()
	if err := n.start(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, moveDeadline)
	defer cancel()
	if err := k.settled(ctx, "default", nodes); err != nil {
		return err
	}
	to, err := sent()
	if err != nil {
		return err
	}
	size := float64(changed * (keyBytes + valueBytes))
	o.log("away for %s: %d keys changed, %.1f MB; %.1f MB were sent, whole again %.1f s after its start",
		o.away, changed, size/1e6, float64(to-from)/1e6, time.Since(begin).Seconds())
	r.add(ours, key{"a node returns", "sent for each byte that changed", "", median}, float64(to-from)/size)
	r.add(ours, key{"a node returns", "until it has all replicas again", "s", median}, time.Since(begin).Seconds())
	return nil
}

// measureStrikes kills and freezes nodes, and measures how long their shards cannot be written.
func measureStrikes(ctx context.Context, o *shardingOptions, r *report, k *keyNodes) error {
	for n := range o.trials {
		for _, fault := range []struct {
			row string
			sig syscall.Signal
		}{{"leader killed: until the write", syscall.SIGKILL}, {"leader frozen: until the write", syscall.SIGSTOP}} {
			victim := k.nodes[n%nodes]
			took, err := strike(ctx, k, victim, fault.sig)
			if err != nil {
				return err
			}
			o.log("%s %s: its shards are written after %.0f ms at the latest", victim.name, fault.sig, ms(took))
			r.add(ours, key{"a leader fails", fault.row, "ms", worst}, ms(took))
			if fault.sig == syscall.SIGKILL {
				<-victim.Exited()
				err = victim.start()
			} else {
				err = victim.Signal(syscall.SIGCONT)
			}
			if err != nil {
				return err
			}
			whole, cancel := context.WithTimeout(ctx, moveDeadline)
			err = k.settled(whole, "default", nodes)
			cancel()
			if err = errors.Join(err, pause(ctx, 3*time.Second)); err != nil {
				return err
			}
		}
	}
	return nil
}

// strike sends a signal to a node, and returns when keys of many of its shards have been written, by the other nodes.
func strike(ctx context.Context, k *keyNodes, victim *keyNode, sig syscall.Signal) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, moveDeadline)
	defer cancel()
	var list struct{ Items []shardRow }
	var last error
	err := poll(ctx, 100*time.Millisecond, func() bool { // it may have failed before, and get its shards back now
		list.Items = nil
		last = k.call(ctx, http.MethodGet, clusterKeys+"/shards?consistency=strong&limit=1000&owner="+victim.name, nil, &list)
		return last == nil && len(list.Items) >= struckKeys
	})
	if err != nil {
		return 0, fmt.Errorf("%s leads %d shards only: %w", victim.name, len(list.Items), errors.Join(err, last))
	}
	names := keysOfShards(keyspaceShards)
	others := slices.DeleteFunc(slices.Clone(k.nodes), func(n *keyNode) bool { return n == victim })
	took := make([]time.Duration, struckKeys)
	errs := make([]error, struckKeys)
	var wg sync.WaitGroup
	begin := time.Now()
	if err := victim.Signal(sig); err != nil {
		return 0, err
	}
	for i := range struckKeys {
		wg.Go(func() {
			c := others[i%len(others)].plain(strikeTimeout)
			defer func() { _ = c.Close() }()
			errs[i] = poll(ctx, 5*time.Millisecond, func() bool {
				return c.Set(ctx, names[list.Items[i*len(list.Items)/struckKeys].Shard], i, 0).Err() == nil
			})
			took[i] = time.Since(begin)
		})
	}
	wg.Wait()
	return slices.Max(took), errors.Join(errs...)
}

//go:build linux

package e2e_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// situations is what the subtests of TestSituations share.
type situations struct {
	browser *chromium
	times   timeTable
}

// TestSituations causes each kind of trouble that status once missed. Each must be named by `paceline status` at all
// nodes of the majority, by the UI and by a notification; and so must its end. It prints how long that took.
func TestSituations(t *testing.T) {
	t.Parallel()
	full(t)
	s := &situations{browser: startChromium(t)}
	if s.browser == nil {
		t.Run("UI", func(t *testing.T) { t.Skip("needs the program chromium; status and notifications are checked") })
	}

	together(t, map[string]func(*testing.T){
		"groups":           s.groups,
		"full voter disk":  s.fullVoterDisk,
		"full store disk":  s.fullStoreDisk,
		"damaged store":    s.damagedStore,
		"too few nodes":    s.tooFewNodes,
		"removed as dead":  s.removedAsDead,
		"a second cluster": s.secondCluster,
	})
	s.times.log(t)
}

// together runs subtests at the same time, whatever -parallel says: they wait for minutes.
func together(t *testing.T, tests map[string]func(*testing.T)) {
	var wg sync.WaitGroup
	for name, test := range tests {
		wg.Go(func() { t.Run(name, test) })
	}
	wg.Wait()
}

// observe returns an observer of a healthy fleet, which watches all nodes but the one that will be faulty.
func (s *situations) observe(f *fleet, faulty *node) *observer {
	f.t.Helper()
	o := &observer{majority: f.others(faulty), receiver: f.notified(), times: &s.times}
	statusClears(f.t, f.nodes)

	if s.browser != nil {
		o.window = s.browser.open(f.t, o.majority[0])
		eventually(f.t, shownDeadline, "a healthy cluster in the UI", func() error {
			return o.inUI(symptom{words: "cluster is healthy"}, true)
		})
	}
	return o
}

// in returns the fleet for use in a subtest.
func (f *fleet) in(t testing.TB) *fleet {
	shared := *f
	shared.t = t
	return &shared
}

// keepDoing starts a call at each interval, whether or not the last one has returned, until it is stopped or the test ends.
func keepDoing(t testing.TB, interval time.Duration, do func(ctx context.Context, turn int)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		wg.Go(func() { do(ctx, 0) })
		repeat(ctx, interval, func(turn int) {
			wg.Go(func() { do(ctx, turn+1) })
		})
	})

	stop = func() {
		cancel()
		wg.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// provoke requests a path of a group at the proxies of some nodes. Healing goes on with requests that succeed.
func provoke(t testing.TB, nodes []*node, group, path string, interval time.Duration) (heal func()) {
	send := func(path string) (stop func()) {
		return keepDoing(t, interval, func(ctx context.Context, turn int) {
			_ = nodes[turn%len(nodes)].request(ctx, group+".test", path) // status is the judge
		})
	}

	stop := send(path)
	return func() {
		stop()
		send("/")
	}
}

// serve runs pythonSource as a group of one instance, for the host NAME.test.
func (f *fleet) serve(name string, service fsm.Service, flags ...string) {
	f.t.Helper()
	f.putPython(name)
	if len(flags) > 0 {
		f.cli(append([]string{"template", "update", name}, flags...)...)
	}

	service.Hosts = []string{name + ".test"}
	_, err := f.any().PutGroup(f.t.Context(), fsm.Group{Name: name, Template: name, MinSize: 1, MaxSize: 1, Desired: 1, Service: &service})
	must(f.t, err)
	f.converged(name)
}

// groups has the situations that can share a cluster.
func (s *situations) groups(t *testing.T) {
	f := running(t, 3, append(pythonFlags(t), "--cpu", "1", "--memory", "1000")...)
	o := s.observe(f, nil)
	failing := func(group string) symptom {
		return symptom{"requests_failing", group, "requests to group " + group + " are failing"}
	}

	together(t, map[string]func(*testing.T){
		"all requests get 500": func(t *testing.T) {
			f.in(t).serve("busy", fsm.Service{})
			o.follow(t, provoke(t, f.nodes, "busy", "/error", time.Second/15), failing("busy"))
		},
		"few requests at one node get 500": func(t *testing.T) {
			f.in(t).serve("quiet", fsm.Service{})
			o.follow(t, provoke(t, f.nodes[:1], "quiet", "/error", time.Second/3), failing("quiet"))
		},
		"requests wait and time out": func(t *testing.T) {
			f.in(t).serve("slow", fsm.Service{
				Limits:   fsm.ServiceLimits{MaxInFlightPerInstance: 2},
				Timeouts: fsm.Timeouts{Request: fsm.Duration(5 * time.Second)},
			})
			o.follow(t, provoke(t, f.nodes, "slow", "/hang", time.Second/5), failing("slow"), symptom{"requests_waiting", "slow", "group slow is overloaded"})
		},
		"out of memory again and again": func(t *testing.T) {
			needs(t) // for cgroups
			f.in(t).serve("leaky", fsm.Service{}, "--memory", "48")
			o.follow(t, provoke(t, f.nodes, "leaky", "/leak", 3*time.Second), symptom{"out_of_memory_loop", "leaky", "group leaky keeps running out of memory"})
		},
		"crash loop": func(t *testing.T) {
			f.in(t).serve("fragile", fsm.Service{})
			o.follow(t, provoke(t, f.nodes, "fragile", "/crash", 3*time.Second), symptom{"crash_loop", "fragile", "group fragile is in a crash loop"})
		},
		"3 of 10 can be placed": func(t *testing.T) {
			f := f.in(t)
			large := steady()
			large.Resources.CPU = 0.6
			group(t, f, "large", 3, 10, large)

			f.cli("group", "scale", "large", "10")
			o.follow(t, func() { f.cli("group", "scale", "large", "3") }, symptom{"no_capacity", "large", "group large has 3 of 10 instances healthy"})
		},
		"0 of 1 runs": func(t *testing.T) {
			f := f.in(t)
			large := steady()
			large.Resources.MemoryMiB = 600
			group(t, f, "worker", 0, 3, large)
			f.cli("group", "scale", "worker", "3", "--wait")

			declare(t, f, "pay", 1, 1, large)
			o.follow(t, func() { f.cli("group", "scale", "worker", "2") }, symptom{"no_capacity", "pay", "group pay has 0 of 1 instances healthy"})
		},
	})
	statusClears(t, f.nodes)
}

// smallDiskFleet is a running fleet whose disks can be filled.
func smallDiskFleet(t *testing.T) *fleet {
	t.Helper()
	needs(t)
	f := newFleet(t, 3, "--profile", "wan")
	for _, n := range f.nodes {
		tmpfs(t, n, smallDisk)
		t.Cleanup(func() { unmount(n) })
	}

	f.startAll()
	f.whole()
	return f
}

func diskFull(n *node) symptom {
	return symptom{"disk_full", n.name, "node " + n.name + ": the disk is full"}
}

var (
	quorumAtRisk    = symptom{"quorum_at_risk", "", "losing one more voter would block all changes"}
	replicasMissing = symptom{"replicas_missing", "orders", "shards with fewer than 3 replicas"}
)

func (s *situations) fullVoterDisk(t *testing.T) {
	f := smallDiskFleet(t)
	faulty := f.leader()
	o := s.observe(f, faulty)

	free := fill(t, faulty.dir)
	keepDoing(t, time.Second/2, func(_ context.Context, turn int) {
		if turn < 40 { // more than a segment of the log
			useUpLog(t, o.majority[0])
		}
	})
	o.follow(t, free, diskFull(faulty), quorumAtRisk)
	statusClears(t, f.nodes)
}

func (s *situations) fullStoreDisk(t *testing.T) {
	f := smallDiskFleet(t)
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 16})
	faulty := f.others(f.leader())[0]
	o := s.observe(f, faulty)

	value := bytes.Repeat([]byte("v"), 32<<10)
	keepDoing(t, time.Second/4, func(ctx context.Context, turn int) {
		_, _ = o.majority[0].cli().PutKey(ctx, "orders", fmt.Sprint(turn%100), value, 0) // TestStoreFaults checks the writes
	})
	o.follow(t, fill(t, faulty.dir), diskFull(faulty), replicasMissing)
	statusClears(t, f.nodes)
}

func (s *situations) damagedStore(t *testing.T) {
	f := running(t, 3, "--profile", "wan")
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 16})
	faulty := f.others(f.leader())[0]
	o := s.observe(f, faulty)
	for k := range 100 {
		_, err := faulty.cli().PutKey(t.Context(), "orders", fmt.Sprint(k), []byte("canary"), 0)
		must(t, err)
	}

	faulty.kill()
	damageStore(t, faulty)
	preventRepair(t, faulty)
	faulty.start()

	store := filepath.Join(faulty.dir, "store")
	o.follow(t, func() {
		faulty.term()
		must(t, os.Rename(store, store+".damaged"))
		faulty.start()
	}, symptom{"store_damaged", faulty.name, "node " + faulty.name + ": its store is damaged"}, replicasMissing)
	statusClears(t, f.nodes)
}

// tooFewNodes has a node leave that no other can replace. A drain alone would not do: the node keeps its replicas.
func (s *situations) tooFewNodes(t *testing.T) {
	f := running(t, 4, "--profile", "wan")
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 16, Replicas: 4})
	leaving := f.others(f.leader())[0]
	o := s.observe(f, leaving)

	f.cli("node", "drain", leaving.name)
	eventually(t, settleDeadline, "the node leaving", func() error {
		out, code := paceline(t.Context(), "node", "leave", leaving.name, "-e", o.majority[0].api())
		if code != 0 {
			return errors.New(out)
		}
		return nil
	})
	leaving.gone()
	f.nodes = f.others(leaving)

	o.follow(t, func() { f.add("n5", "e").start() }, symptom{"too_few_nodes", "orders", "keyspace orders should have 4 replicas"})
	statusClears(t, f.nodes)
}

// removedAsDead counts from the node's death, so its time includes the grace period.
func (s *situations) removedAsDead(t *testing.T) {
	f := running(t, 4, "--profile", "wan", "--dead-node-grace", "2s")
	faulty := f.others(f.leader())[0]
	o := s.observe(f, faulty)

	faulty.kill()
	o.follow(t, faulty.start, symptom{"node_removed", faulty.name, "node " + faulty.name + " was removed because it was down"})
	statusClears(t, f.nodes)
}

// secondCluster starts a dead node on an empty disk with the command of a first node, which has no --join.
func (s *situations) secondCluster(t *testing.T) {
	f := running(t, 3, "--profile", "wan")
	faulty := f.nodes[0]
	o := s.observe(f, faulty)
	wipe := func() {
		faulty.kill()
		must(t, os.RemoveAll(faulty.dir))
	}
	startAlone := func(ip string) {
		faulty.ip = ip
		faulty.argv = []string{"agent", "--name", faulty.name, "--data-dir", faulty.dir, "--bind", ip, "--open-api"}
		faulty.start()
	}

	wipe()
	awaitStatus(t, "named", shownDeadline, o.majority, absent(faulty).named)

	// The nodes share a key. If the old leader reached this one before it has founded its cluster, it would exit.
	oldIP := faulty.ip
	startAlone(harness.FreeIP(t))
	eventually(t, settleDeadline, "a second cluster", faulty.ready)
	faulty.term()
	startAlone(oldIP)

	o.follow(t, func() {
		statusNames(t, []*node{faulty}, about(faulty.name, "foreign_node"))
		wipe()
		faulty.argv = nil
		faulty.start()
	}, symptom{"address_taken", faulty.name, "another cluster responds at the address of node " + faulty.name})
	statusClears(t, f.nodes)
}

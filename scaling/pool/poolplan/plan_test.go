package poolplan_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/pool/poolplan"
	"github.com/pacelinehq/paceline/scaling/pool/poolplan/plantest"
	"github.com/pacelinehq/paceline/sharding"
)

var (
	start    = time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC)
	nodeSize = fsm.Resources{CPU: 4, MemoryMiB: 8192}
)

// world is a cluster with the pool "w", whose nodes have 4 cores.
type world struct {
	*plantest.Fleet
	pool  *fsm.NodePool
	input poolplan.Input
}

func newWorld() *world {
	w := &world{Fleet: plantest.New(start), pool: &fsm.NodePool{Name: "w", Max: 10, Resources: nodeSize}}
	w.Pools = []*fsm.NodePool{w.pool}
	w.Store()
	return w
}

// nodes adds nodes to the pool, which have joined two minutes ago.
func (w *world) nodes(count int, zones ...string) {
	zones = append(zones, make([]string, count)...)
	for n := range count {
		w.Register(w.Request("w", zones[n]))
	}
	w.Now = w.Now.Add(2 * time.Minute)
}

// fixed adds a node as a person does.
func (w *world) fixed(name, zone string) {
	w.AddNode(fsm.Node{Name: name, Zone: zone, Resources: nodeSize})
}

// group adds a group, and launches what fits.
func (w *world) group(g fsm.Group, t fsm.Template) {
	w.AddGroup(g, t)
	w.Reconcile()
	w.Reconcile()
}

func (w *world) web(count int) { w.group(fsm.Group{Name: "web", Desired: count}, cores(1)) }

func cores(n float64) fsm.Template { return fsm.Template{Resources: fsm.Resources{CPU: n}} }

func volume() fsm.Template {
	return fsm.Template{Volumes: []fsm.VolumeMount{{Name: "data"}}, HealthCheck: &fsm.HealthCheck{Type: fsm.CheckTCP}}
}

// overdue has all of the pool's nodes unneeded for an hour.
func (w *world) overdue() {
	w.pool.Status.UnneededSince = map[string]time.Time{}
	for _, m := range w.Machines {
		w.pool.Status.UnneededSince[m.ID] = w.Now.Add(-time.Hour)
	}
}

func (w *world) down(nodes ...string) {
	for _, node := range nodes {
		w.Apply(fsm.NodeDown{Node: node, Incarnation: 1, Term: fsmtest.Term})
	}
	w.Now = w.Now.Add(time.Minute)
}

// keyspace gives every node a store, and places the keyspace "k" with 16 shards.
func (w *world) keyspace(replicas int) {
	for name := range w.State().Nodes.All() {
		w.Apply(fsm.AttachStore{Node: name, Incarnation: 1, Store: "s-" + name, Process: 1})
	}
	w.Apply(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "k", Shards: 16, Replicas: replicas}})

	k, _ := w.State().Keyspaces.Get("k")
	plans, _ := sharding.PlanReplicas(w.State(), k, w.Now)
	w.Apply(fsm.PlanReplicas{Term: fsmtest.Term, Keyspace: "k", Plans: plans})
}

// memory has every shard take some bytes, on stores with a limit of 1,000.
func (w *world) memory(shardBytes int64) {
	w.input.Memory = map[string]sharding.NodeMemory{}
	for name := range w.State().Nodes.All() {
		report := sharding.NodeMemory{Limit: 1000, Shards: map[string]map[int]int64{"k": {}}}
		for shard, row := range w.State().ReplicasOf("k") {
			if slices.Contains(row.Target, name) {
				report.Bytes += shardBytes
				report.Shards["k"][shard] = shardBytes
			}
		}
		w.input.Memory[name] = report
	}
}

// durableKeys places a group's 16 shards of durable keys, which each take some bytes of disks with a limit of 1,000.
func (w *world) durableKeys(shardBytes int64) {
	w.Apply(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
	w.Apply(fsm.PutTemplate{Template: fsm.Template{Name: "lots", Driver: "process", Command: fsm.SampleCommand}})
	service := &fsm.Service{Hosts: []string{"lots.test"}, RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}}
	w.Apply(fsm.ApplyDescriptions{
		Groups:    []fsm.PutGroup{{Group: fsm.Group{Name: "lots", Template: "lots", MaxSize: 1, Service: service}}},
		Keyspaces: []fsm.PutKeyspace{{Keyspace: fsm.Keyspace{Name: "lots", Shards: 4}}, {Keyspace: fsm.Keyspace{Name: "lots-data", Shards: 16}}},
	})

	k, _ := w.State().Keyspaces.Get("lots-data")
	plans, _ := sharding.PlanReplicas(w.State(), k, w.Now)
	w.Apply(fsm.PlanReplicas{Term: fsmtest.Term, Keyspace: k.Name, Plans: plans})

	for name, report := range w.input.Memory {
		report.DiskLimit, report.DiskShards = 1000, map[string]map[int]int64{k.Name: {}}
		for shard, row := range w.State().ReplicasOf(k.Name) {
			if slices.Contains(row.Target, name) {
				report.DiskBytes += shardBytes
				report.DiskShards[k.Name][shard] = shardBytes
			}
		}
		w.input.Memory[name] = report
	}
}

func (w *world) plan() []poolplan.Decision {
	w.Store()
	in := w.input
	in.State, in.Now = w.State(), w.Now
	return poolplan.Plan(in)
}

// planCase is a cluster and what the pool "w" decides in it.
type planCase struct {
	name  string
	setUp func(*world)
	// want is as changes returns it. Reason and waiting are parts of these texts; no waiting means none.
	want, reason, waiting string
}

// changes is as in "+a +b -w-1 ^w-2" for two new machines in zones, a drain and an undrain.
func changes(d poolplan.Decision) string {
	var words []string
	for n, list := range [][]string{d.Add, d.Drain, d.Undrain} {
		for _, name := range list {
			words = append(words, "+-^"[n:n+1]+name)
		}
	}
	return strings.Join(words, " ")
}

func check(t *testing.T, cases []planCase) {
	t.Helper()
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld()
			c.setUp(w)
			all := w.plan()
			d := all[len(all)-1]

			reasons, waiting := strings.Join(d.Reasons, "\n"), strings.Join(d.Waiting, "\n")
			if changes(d) != c.want || d.Changes() != (c.want != "") || d.To-d.From != len(d.Add)+len(d.Undrain)-len(d.Drain) {
				t.Errorf("changes %q, want %q: %+v", changes(d), c.want, d)
			}
			if !strings.Contains(reasons, c.reason) || (reasons != "") != d.Changes() {
				t.Errorf("reasons %q, want %q", reasons, c.reason)
			}
			if !strings.Contains(waiting, c.waiting) || (waiting == "") != (c.waiting == "") {
				t.Errorf("waiting %q, want %q", waiting, c.waiting)
			}

			if (d.AtMax != "") != strings.Contains(waiting, "at its max") {
				t.Errorf("atMax %q, while waiting is %q", d.AtMax, waiting)
			}

			w.Now = w.Now.Add(time.Second)
			if again := w.plan()[len(all)-1]; !slices.Equal(again.Waiting, d.Waiting) {
				t.Errorf("a second later, waiting is %q instead of %q", again.Waiting, d.Waiting)
			}
		})
	}
}

func TestGrowthForInstances(t *testing.T) {
	check(t, []planCase{
		{name: "nothing to do", setUp: func(w *world) { w.fixed("n", ""); w.web(4) }},
		{name: "instances without capacity", setUp: func(w *world) {
			w.pool.Status.JoinTime = fsm.Duration(48200 * time.Millisecond)
			w.group(fsm.Group{Name: "web", Desired: 7}, fsm.Template{Resources: fsm.Resources{CPU: 0.5, MemoryMiB: 1024}})
		}, want: "+", reason: "7 instances of web have no capacity (3.5 cores, 7 GiB); nodes take 48s to join"},
		{name: "groups share a node", setUp: func(w *world) { w.web(5); w.group(fsm.Group{Name: "api", Desired: 3}, cores(1)) }, want: "+ +"},
		{name: "nodes on their way count", setUp: func(w *world) { w.Request("w", ""); w.web(5) }, want: "+", reason: "1 instance of web has no"},
		{name: "a fixed port takes a node", setUp: func(w *world) {
			w.group(fsm.Group{Name: "web", Desired: 2}, fsm.Template{Networking: &fsm.Networking{Port: 8080}})
		}, want: "+ +"},
		{name: "zones take turns", setUp: func(w *world) { w.pool.Zones = []string{"a", "b"}; w.nodes(1, "a"); w.web(13) }, want: "+b +a +b"},
		{name: "the group's zone", setUp: func(w *world) {
			w.pool.Zones = []string{"a", "b"}
			w.group(fsm.Group{Name: "web", Desired: 5, Zones: []string{"b"}}, cores(1))
		}, want: "+b +b"},
		{name: "an every-node group is no demand", setUp: func(w *world) {
			w.fixed("n", "")
			w.web(4)
			w.AddGroup(fsm.Group{Name: "logs", EveryNode: true}, cores(1))
		}},
		{name: "an every-node group shrinks new nodes", setUp: func(w *world) { w.group(fsm.Group{Name: "logs", EveryNode: true}, cores(1)); w.web(4) }, want: "+ +"},
		{name: "stopping instances free capacity", setUp: func(w *world) {
			w.Stop = time.Minute
			w.fixed("n", "")
			w.web(4)
			w.Apply(fsm.SetDesired{Group: "web", To: 1})
			w.group(fsm.Group{Name: "api", Desired: 3}, cores(1))
		}},
		{name: "the surge of a rollout", setUp: func(w *world) {
			w.fixed("n", "")
			w.web(4)
			w.Now = w.Now.Add(time.Hour)
			w.Reconcile()
			w.group(fsm.Group{Name: "web", Desired: 4, Version: 2}, cores(0.9))
		}, want: "+"},
		{name: "the cheaper pool", setUp: func(w *world) {
			w.Pools = append(w.Pools, &fsm.NodePool{Name: "big", Max: 1, Price: 3, Resources: fsm.Resources{CPU: 16}})
			w.pool.Price = 1
			w.web(18)
		}, want: "+"},
		{name: "load returns during a drain", setUp: func(w *world) { w.nodes(2); w.SetDraining("w-2", true); w.web(9) }, want: "+ ^w-2"},
	})
}

func TestInstancesThatFitNoPool(t *testing.T) {
	docker := fsm.Template{Driver: fsm.DriverDocker, Image: "web:1"}
	check(t, []planCase{
		{name: "size", setUp: func(w *world) { w.group(fsm.Group{Name: "web", Desired: 1}, cores(5)) },
			waiting: "instances of web have no capacity, and no pool fits: a node of this pool does not have 5 cores free"},
		{name: "labels", setUp: func(w *world) {
			w.group(fsm.Group{Name: "web", Desired: 1, NodeLabels: map[string]string{"gpu": "yes"}}, cores(1))
		}, waiting: "does not have the group's zone or node labels"},
		{name: "a driver is tried", setUp: func(w *world) { w.group(fsm.Group{Name: "web", Desired: 1}, docker) }, want: "+"},
		{name: "a driver is not tried again and again", setUp: func(w *world) {
			w.nodes(2)
			w.group(fsm.Group{Name: "web", Desired: 1}, docker)
			w.overdue()
		}, want: "-w-1", waiting: "does not have the docker driver"},
		{name: "a volume", setUp: func(w *world) { w.group(fsm.Group{Name: "db", Desired: 1, MaxSize: 1}, volume()) }, waiting: "new volumes go there only with --node-label"},
		{name: "another pool fits", setUp: func(w *world) {
			w.Pools = append(w.Pools, &fsm.NodePool{Name: "big", Max: 1, Resources: fsm.Resources{CPU: 16}})
			w.group(fsm.Group{Name: "web", Desired: 1}, cores(5))
		}},
	})
}

func TestLimitsOfGrowth(t *testing.T) {
	backoff := func(w *world, zone string) {
		w.pool.Status.Backoffs = map[string]fsm.NodePoolBackoff{zone: {Failures: 1, Until: w.Now.Add(time.Minute), Error: "secret"}}
	}
	check(t, []planCase{
		{name: "min", setUp: func(w *world) { w.pool.Min = 3; w.nodes(1) }, want: "+ +", reason: "below its min of 3 nodes"},
		{name: "max", setUp: func(w *world) { w.pool.Max = 2; w.web(20) }, want: "+ +", waiting: "the pool is at its max of 2 nodes"},
		{name: "a down node counts against max", setUp: func(w *world) { w.pool.Max = 1; w.nodes(1); w.down("w-1"); w.web(1) }, waiting: "paceline pool discard"},
		{name: "so does one that may still appear", setUp: func(w *world) {
			w.pool.Max = 1
			w.Request("w", "").State = fsm.PoolMachineDeleting
			w.web(1)
		}, waiting: "counts against the max of 1 for 4m after its request"},
		{name: "and one that is being removed", setUp: func(w *world) {
			w.pool.Max = 1
			w.Request("w", "").State = fsm.PoolMachineDeleting
			w.Now = w.Now.Add(fsm.MachineCreateWindow)
			w.web(1)
		}, waiting: "being removed count against the max of 1"},
		{name: "a deleted pool has no min", setUp: func(w *world) { w.pool.Min = 1; w.nodes(1); w.pool.Deleting = true; w.SetDraining("w-1", true) }},
		{name: "rate", setUp: func(w *world) { w.pool.Rate = 3; w.Request("w", ""); w.web(20) }, want: "+ +", waiting: "at most 3 machines a minute"},
		{name: "invitations", setUp: func(w *world) {
			w.pool.Min, w.pool.Max, w.pool.Rate = 60, 60, 60
			for range fsm.MaxMachinesOnTheirWay - 1 {
				w.Request("w", "")
			}
		}, want: "+", waiting: "at most 50 machines at a time"},
		{name: "suspended", setUp: func(w *world) { w.pool.Suspended = true; w.web(1) }, waiting: "suspended"},
		{name: "deleted", setUp: func(w *world) { w.pool.Deleting, w.pool.Min = true, 1; w.web(1) }},
		{name: "mismatch", setUp: func(w *world) { w.pool.Status.Mismatch = "2 cores"; w.web(1) }, waiting: "did not match"},
		{name: "back-off", setUp: func(w *world) { backoff(w, ""); w.web(1) }, waiting: "backs off"},
		{name: "back-off of one zone", setUp: func(w *world) { w.pool.Zones = []string{"a", "b"}; backoff(w, "a"); w.web(5) }, want: "+b +b"},
		{name: "one node is down", setUp: func(w *world) { w.nodes(1); w.down("w-1"); w.web(8) }, want: "+ +"},
		{name: "several are down", setUp: func(w *world) { w.nodes(2); w.down("w-1", "w-2"); w.web(8) }, want: "+", waiting: "one node at a time"},
		{name: "several are down, one is on its way", setUp: func(w *world) {
			w.nodes(2)
			w.down("w-1", "w-2")
			w.Apply(fsm.RemoveNode{Node: "w-1", Dead: true})
			w.Request("w", "")
			w.web(8)
		}, waiting: "one node at a time"},
		{name: "long-dead nodes of people do not slow the pool", setUp: func(w *world) {
			w.fixed("m", "")
			w.fixed("n", "")
			w.down("m", "n")
			w.Now = w.Now.Add(time.Hour)
			w.web(8)
		}, want: "+ +"},
		{name: "spare", setUp: func(w *world) { w.pool.Spare.CPU = 6; w.fixed("n", ""); w.web(3) }, want: "+ +", reason: "spare capacity (6 cores)"},
		{name: "slivers are no spare", setUp: func(w *world) {
			w.pool.Spare.CPU = 2
			w.nodes(2)
			w.group(fsm.Group{Name: "web", Desired: 2}, cores(3))
		}, want: "+"},
		{name: "spare that no node can give", setUp: func(w *world) {
			w.pool.Spare.CPU = 2
			w.group(fsm.Group{Name: "logs", EveryNode: true}, cores(4))
		}, waiting: "does not have capacity for any instance"},
	})
}

func TestRemoval(t *testing.T) {
	// halfFull has two nodes, of which one is enough.
	halfFull := func(more func(*world)) func(*world) {
		return func(w *world) { w.nodes(2); w.web(4); w.overdue(); more(w) }
	}
	// idle has one node, which is not needed.
	idle := func(more func(*world)) func(*world) {
		return func(w *world) { w.nodes(1); w.web(1); more(w); w.fixed("n", ""); w.overdue() }
	}
	run := func(w *world) {
		w.Apply(fsm.StartRun{Group: "web", Command: []string{fsm.SampleCommand}})
		w.Reconcile()
	}
	protectDuringDrain := func(w *world) {
		w.SetDraining("w-1", true)
		w.Apply(fsm.ProtectInstance{Instance: "i-000000001", Protect: true})
	}
	check(t, []planCase{
		{name: "work fits elsewhere", setUp: halfFull(func(*world) {}), want: "-w-1", reason: "the work of w-1 has fitted on other nodes for 10m"},
		{name: "not yet", setUp: func(w *world) { w.nodes(2); w.web(4) }},
		{name: "work does not fit", setUp: func(w *world) { w.nodes(2); w.web(5); w.overdue() }},
		{name: "the sum fits, but no instance", setUp: func(w *world) { w.nodes(4); w.group(fsm.Group{Name: "web", Desired: 4}, cores(2.5)); w.overdue() }},
		{name: "waiting instances would get it back", setUp: halfFull(func(w *world) {
			w.pool.Max = 2
			w.group(fsm.Group{Name: "big", Desired: 1}, cores(3))
		}), waiting: "at its max"},
		{name: "an empty node is spare", setUp: func(w *world) { w.pool.Spare.CPU = 1; w.fixed("n", ""); w.web(4); w.nodes(1); w.overdue() }},
		{name: "work does not move to a node on its way", setUp: func(w *world) { w.nodes(1); w.web(1); w.overdue(); w.Request("w", "") }},
		{name: "an every-node group keeps no node", setUp: idle(func(w *world) { w.group(fsm.Group{Name: "logs", EveryNode: true}, cores(1)) }), want: "-w-1"},
		{name: "only the pool's nodes go", setUp: func(w *world) { w.fixed("m", ""); w.fixed("n", ""); w.nodes(1); w.overdue() }, want: "-w-1"},
		{name: "min", setUp: halfFull(func(w *world) { w.pool.Min = 2 })},
		{name: "suspended", setUp: halfFull(func(w *world) { w.pool.Suspended = true })},
		{name: "rate", setUp: func(w *world) { w.pool.Rate = 2; w.nodes(3); w.overdue() }, want: "-w-1 -w-2", waiting: "drains at most 2 nodes a minute"},
		{name: "a node that is down", setUp: func(w *world) { w.pool.Deleting = true; w.nodes(1); w.down("w-1"); w.overdue() }},
		{name: "a suspect", setUp: halfFull(func(w *world) { w.input.Alive = func(node string) bool { return node != "w-2" } }), waiting: "w-2 does not respond"},
		{name: "keep", setUp: halfFull(func(w *world) { w.input.Keep = map[string]string{"w-1": "it is the leader"} }), want: "-w-2", waiting: "w-1 stays: it is the leader"},
		{name: "keep ends a drain", setUp: idle(func(w *world) { w.SetDraining("w-1", true); w.input.Keep = map[string]string{"w-1": "it votes"} }), want: "^w-1", reason: "it votes"},
		{name: "a user's drain", setUp: idle(func(w *world) { w.Apply(fsm.DrainNode{Node: "w-1", Drain: true}) }), waiting: "a user has drained it"},
		{name: "a protected instance", setUp: idle(func(w *world) { w.Apply(fsm.ProtectInstance{Instance: "i-000000001", Protect: true}) }), waiting: "is protected"},
		{name: "a protection ends a drain", setUp: idle(protectDuringDrain), want: "^w-1", reason: "is protected"},
		{name: "also that of a deleted pool", setUp: idle(func(w *world) { protectDuringDrain(w); w.pool.Deleting = true }), want: "^w-1", reason: "is protected"},
		{name: "a run", setUp: idle(run), waiting: "a run of web has not finished"},
		{name: "a volume", setUp: func(w *world) {
			w.pool.Labels, w.pool.Deleting = map[string]string{"disk": "ssd"}, true
			w.nodes(1)
			w.group(fsm.Group{Name: "db", Desired: 1, MaxSize: 1, NodeLabels: w.pool.Labels}, volume())
		}, waiting: "it holds volume db/data"},
		{name: "a member of a set", setUp: func(w *world) {
			w.pool.Deleting = true
			w.nodes(1)
			w.group(fsm.Group{Name: "shop-db1", Project: "shop", Set: "db", Desired: 1, MinSize: 1, MaxSize: 1}, cores(1))
		}, waiting: "it runs member shop-db1 of set db"},
		{name: "deleted", setUp: func(w *world) { w.pool.Min = 2; w.nodes(2); w.web(8); w.pool.Deleting = true }, want: "-w-1 -w-2", reason: "was deleted"},
		{name: "a drain that cannot end", setUp: func(w *world) { w.nodes(1); w.web(1); w.pool.Deleting = true; w.SetDraining("w-1", true) }, waiting: "no other pool"},
		{name: "a lowered max", setUp: func(w *world) { w.nodes(3); w.web(12); w.pool.Max = 2 }, want: "-w-1", reason: "above its max of 2 nodes"},
		{name: "no undrain above max", setUp: func(w *world) { w.nodes(2); w.web(8); w.pool.Max = 1; w.SetDraining("w-1", true) }, waiting: "at its max"},
	})
}

func TestShards(t *testing.T) {
	cluster := func(replicas int, shardBytes int64, poolNodes int, fixedZones ...string) func(*world) {
		return func(w *world) {
			for n, zone := range fixedZones {
				w.fixed(fmt.Sprint("n", n), zone)
			}
			w.nodes(poolNodes, "c", "c")
			w.keyspace(replicas)
			w.memory(shardBytes)
			w.overdue()
		}
	}
	with := func(setUp, more func(*world)) func(*world) { return func(w *world) { setUp(w); more(w) } }
	onDisk := func(shardBytes int64) func(*world) { return func(w *world) { w.durableKeys(shardBytes) } }
	smallPoolDisks := func(w *world) {
		report := w.input.Memory["w-1"]
		report.DiskLimit = 40
		w.input.Memory["w-1"] = report
	}
	oneDown := with(cluster(3, 1, 0, "a", "b", "c"), func(w *world) { w.down("n0") })
	check(t, []planCase{
		{name: "not needed", setUp: cluster(3, 10, 2, "a", "b", "c"), want: "-w-1 -w-2"},
		{name: "replica count", setUp: cluster(3, 10, 2, "a", "b"), want: "-w-1", waiting: "w-2 stays: keyspace k needs it for 3 replicas"},
		{name: "zone spread", setUp: cluster(3, 10, 1, "a", "a", "b"), waiting: "to spread replicas over zones"},
		{name: "replicas would not fit", setUp: cluster(3, 60, 1, "c", "c", "c"), waiting: "no other node has capacity for its replicas"},
		{name: "stores would be nearly full", setUp: cluster(3, 45, 1, "c", "c", "c"), waiting: "more than 65%"},
		{name: "a node has not reported", setUp: with(cluster(3, 10, 1, "c", "c", "c"), func(w *world) { delete(w.input.Memory, "n0") }), waiting: "no other node has capacity"},
		{name: "too few nodes", setUp: oneDown, want: "+", reason: "keyspace k has too few nodes for 3 replicas"},
		{name: "a node is on its way", setUp: with(oneDown, func(w *world) { w.Request("w", "") })},
		{name: "replicas without memory", setUp: with(cluster(3, 70, 0, "", "", "", ""), func(w *world) { w.down("n0") }), want: "+", reason: "12 replicas of keyspace k have no capacity"},
		{name: "stores are nearly full", setUp: cluster(3, 52, 0, "a", "b", "c"), want: "+", reason: "more than 80%"},
		{name: "stores are not", setUp: cluster(3, 50, 0, "a", "b", "c")},
		{name: "disks are nearly full", setUp: with(cluster(3, 1, 0, "a", "b", "c"), onDisk(52)), want: "+", reason: "more than 80% of the disk space"},
		{name: "disks are not", setUp: with(cluster(3, 1, 0, "a", "b", "c"), onDisk(49))},
		{name: "disks would be nearly full", setUp: with(cluster(3, 1, 1, "c", "c", "c"), onDisk(43)), waiting: "more than 65% of the disk space"},
		{name: "the pool's disks would not help", setUp: with(with(cluster(3, 1, 1, "c", "c", "c"), onDisk(60)), smallPoolDisks), waiting: "the disk space for a shard"},
		{name: "the pool's disks are too small", setUp: with(with(cluster(3, 1, 1, "c", "c", "c"), onDisk(43)), with(smallPoolDisks, func(w *world) { w.down("n0") })), waiting: "the disk space for a shard"},
	})
}

// The new layout of a reshard is a keyspace whose name no command accepts.
func TestReasonsNameAKeyspaceThatIsResharded(t *testing.T) {
	w := newWorld()
	w.fixed("n", "")
	w.nodes(1)
	w.keyspace(1)
	w.Apply(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "users", Shards: 16, Replicas: 2}})
	users, _ := w.State().Keyspaces.Get("users")
	w.Apply(sharding.BeginReshard(users, fsm.Layout{Strategy: fsm.ByHash, Shards: 1}))
	w.overdue()

	const want = "w-1 stays: the new layout of keyspace users needs it for 2 replicas"
	if d := w.plan()[0]; !slices.Contains(d.Waiting, want) {
		t.Errorf("waiting %q, want %q", d.Waiting, want)
	}
}

func TestUnneededNodesKeepTheirTime(t *testing.T) {
	w := newWorld()
	w.nodes(3)
	w.web(8)
	first := w.Now
	w.Step(first)

	w.Apply(fsm.SetDesired{Group: "web", To: 4})
	if d := w.Step(first.Add(time.Minute))[0]; len(d.UnneededSince) != 2 {
		t.Fatalf("%+v", d)
	}

	w.Apply(fsm.SetDesired{Group: "web", To: 8})
	d := w.Step(first.Add(2 * time.Minute))[0]
	if !reflect.DeepEqual(d.UnneededSince, map[string]time.Time{"w-3": first}) || !d.Wake.Equal(first.Add(10*time.Minute)) {
		t.Errorf("%+v", d)
	}
}

func TestWaitingInstancesArePlacedWhenANodeJoins(t *testing.T) {
	w := newWorld()
	w.Join = 48 * time.Second
	w.web(4)
	w.Step(start)

	if w.Step(start.Add(w.Join)); w.Active("web") != 4 {
		t.Errorf("%d instances were placed in the first pass", w.Active("web"))
	}
}

func TestNewVolumesAvoidPoolNodes(t *testing.T) {
	w := newWorld()
	w.pool.Labels = map[string]string{"disk": "ssd"}
	w.nodes(1)
	w.group(fsm.Group{Name: "db", Desired: 1, MaxSize: 1}, volume())
	w.group(fsm.Group{Name: "ssd", Desired: 1, MaxSize: 1, NodeLabels: w.pool.Labels}, volume())
	if db, ssd := w.State().VolumeNode("db"), w.State().VolumeNode("ssd"); db != "" || ssd != "w-1" {
		t.Errorf("the volumes are on %q and %q", db, ssd)
	}

	// A volume that is there keeps its instance without the labels.
	w.group(fsm.Group{Name: "ssd", Desired: 1, MaxSize: 1}, volume())
	w.Apply(fsm.StopInstances{Instances: []string{"i-000000001"}, Cause: "test"})
	w.Now = w.Now.Add(time.Minute)
	if w.Reconcile(); w.Active("ssd") != 1 {
		t.Error("the instance was not replaced on its volume")
	}
}

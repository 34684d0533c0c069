package cluster_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/sim/simnet"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// ailingDisk is a node's directory that can become full or slow.
type ailingDisk struct {
	cluster.Storage
	isFull, isSegmentFull, isSlow atomic.Bool
}

func (d *ailingDisk) Open() (cluster.Stores, error) {
	stores, err := d.Storage.Open()
	stores.Log = ailingLog{stores.Log, d}
	return stores, err
}

func (d *ailingDisk) conditions() []fsm.NodeCondition {
	if d.isFull.Load() {
		return []fsm.NodeCondition{{Type: fsm.ConditionDiskFull}}
	}
	return nil
}

type ailingLog struct {
	raft.LogStore
	disk *ailingDisk
}

func (l ailingLog) StoreLogs(logs []*raft.Log) error {
	if l.disk.isSegmentFull.Load() {
		return syscall.ENOSPC
	}
	if l.disk.isSlow.Load() {
		<-time.After(time.Duration(len(logs)) * 500 * time.Millisecond)
	}
	return l.LogStore.StoreLogs(logs)
}

func diskOf(n *node) *ailingDisk { return n.cfg.Storage.(*ailingDisk) }

// ward is a fleet in virtual time whose nodes each have their own host, and can fall sick.
type ward struct {
	*fleet
	network *simnet.Network
}

func newWard(t *testing.T, size int, opts ...option) *ward {
	w := &ward{network: simnet.NewNetwork(1)}
	ownMachine := func(c *cluster.Config) {
		host := hostOf(c.Name)
		disk := &ailingDisk{Storage: cluster.NewDirStorage(c.DataDir, c.LogStore, c.Logger)}
		c.Network, c.PeerAddr, c.GossipAddr = w.network.Host(host), host+":7701", host+":7702"
		c.Storage, c.Conditions = disk, disk.conditions
	}
	w.fleet = running(t, size, append(opts, ownMachine)...)
	return w
}

func hostOf(name string) string { return "10.0.0." + name[1:] }

func (w *ward) loseLargePackets(to *node) {
	for _, from := range w.nodes {
		w.network.SetPath(hostOf(from.name), hostOf(to.name), simnet.Path{MaxWrite: 1400})
	}
}

func (w *ward) putLarge(at *node) {
	w.t.Helper()
	mustPropose(w.t, at.Cluster, fsm.PutTemplate{Template: fsm.Template{
		Name: "large", Driver: "process", Command: "@sample", Environment: map[string]string{"TEXT": strings.Repeat("x", 3000)},
	}})
}

// keepWriting writes at a node until stop is called, and fails the test if a write takes seconds.
func (w *ward) keepWriting(at *node) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for async.Sleep(ctx, 100*time.Millisecond) {
			limited, cancel := context.WithTimeout(context.Background(), 2*time.Second)
			_, err := at.Propose(limited, put("steady"))
			cancel()
			if err != nil {
				w.t.Errorf("writes have stopped: %v", err)
				return
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

func (w *ward) awaitQuorum(at *node, want cluster.Quorum) {
	w.t.Helper()
	w.eventually("the quorum at "+at.name, func() error {
		if s := at.Status(); s.Quorum != want {
			return fmt.Errorf("it is %+v, want %+v: %+v", s.Quorum, want, s.Members)
		}
		return nil
	})
}

// wantRefusal checks that an error is a refusal that names some nodes.
func wantRefusal(t *testing.T, err error, sick []*node) {
	t.Helper()
	for _, n := range sick {
		if fsm.KindOf(err) != fsm.Conflict || !strings.Contains(err.Error(), n.name+" ") {
			t.Errorf("got %v; want a refusal that names %s", err, n.name)
		}
	}
}

// The ways in which a voter falls sick, although it responds.
var sicknesses = map[string]func(w *ward, n *node){
	"full disk":        func(_ *ward, n *node) { diskOf(n).isFull.Store(true) },
	"no large packets": (*ward).loseLargePackets,
	"far behind":       func(_ *ward, n *node) { diskOf(n).isSlow.Store(true) },
}

// cast is who does what in a test of a sick voter. The leader and the target are healthy.
type cast struct {
	leader, target *node
	sick           []*node
}

// Each path has the fewest sick voters with which it could lose the quorum, or as many as the cluster can bear.
func TestNoPathGivesAwayTheQuorum(t *testing.T) {
	tier.Require(t, tier.CI)
	paths := map[string]struct {
		voters, sick int
		except       string // a sickness that would stop the writes by itself
		prepare      func(w *ward, c cast)
		take         func(t *testing.T, w *ward, c cast)
	}{
		"leave": {voters: 3, sick: 1, take: func(t *testing.T, _ *ward, c cast) {
			wantRefusal(t, c.leader.AskToLeave(within(t), c.target.name), c.sick)
		}},
		"leave of the leader": {voters: 3, sick: 1, take: func(t *testing.T, _ *ward, c cast) {
			term := c.leader.Status().Term
			wantRefusal(t, c.leader.Leave(within(t)), c.sick)
			if c.leader.Status().Term != term {
				t.Error("the refusal has cost an election")
			}
		}},
		"remove": {voters: 3, sick: 1, take: func(t *testing.T, _ *ward, c cast) {
			wantRefusal(t, c.leader.RemoveMember(within(t), c.target.name, true), c.sick)
		}},
		"remove of the sick voter": {voters: 3, sick: 1, take: func(t *testing.T, _ *ward, c cast) {
			must(t, c.leader.RemoveMember(within(t), c.sick[0].name, true))
		}},
		"automatic removal": {voters: 5, sick: 1, take: func(_ *testing.T, w *ward, c cast) {
			w.kill(c.target)
			w.until("the dead voter is removed", func() bool { return c.leader.Configured()[c.target.name] == "" })
		}},
		"automatic removal beside two": {voters: 5, sick: 2, except: "far behind", take: func(t *testing.T, w *ward, c cast) {
			w.kill(c.target)
			<-time.After(15 * time.Second)
			if m, _ := c.leader.member(c.target.name); m.Role != cluster.RoleVoter || m.Status != cluster.StatusDead {
				t.Errorf("the dead voter is %+v, and cannot return to help", m)
			}
			w.start(c.target)
		}},
		"demotion": {voters: 5, sick: 2,
			prepare: func(w *ward, c cast) {
				w.kill(c.target)
				c.target.cfg.BootstrapExpect, c.target.cfg.MaxVoters = 3, 3
				w.start(c.target)
				mustPut(w.t, c.target.Cluster, "back")
			},
			take: func(t *testing.T, _ *ward, c cast) { must(t, c.leader.TransferLeadership(within(t), c.target.name)) },
		},
		"scale-in": {voters: 5, sick: 2,
			prepare: func(w *ward, c cast) {
				pools := []*fsm.NodePool{{Name: "workers"}}
				machines := []*fsm.PoolMachine{{ID: c.target.name, Pool: "workers", State: fsm.PoolMachineDeleting}}
				for _, n := range w.nodes {
					n.Diverge(func(s *fsm.State) *fsm.State { return fsmtest.WithPoolRows(s, pools, machines) })
				}
			},
			take: func(t *testing.T, _ *ward, c cast) {
				wantRefusal(t, c.leader.RemovePoolNode(within(t), c.target.name), c.sick)
			},
		},
	}

	for pathName, path := range paths {
		for sickness, fallSick := range sicknesses {
			if sickness == path.except {
				continue
			}
			runVirtual(t, pathName+"/"+sickness, func(t *testing.T) {
				w := newWard(t, path.voters, func(c *cluster.Config) { c.DeadVoterGrace = 3 * time.Second })
				w.transferTo(w.nodes[path.voters-1].name, w.leader) // so the healthy voters have the last names, and are demoted first
				followers := w.followers()
				c := cast{leader: w.leader(), sick: followers[:path.sick], target: followers[path.sick]}
				if path.prepare != nil {
					path.prepare(w, c)
				}

				stop := w.keepWriting(c.leader)
				defer stop()
				for _, n := range c.sick {
					fallSick(w, n)
				}
				<-time.After(2 * time.Second) // too short for the status to know
				path.take(t, w, c)
				<-time.After(4 * time.Second)

				// Now the sick voters are of no use at all.
				for _, n := range c.sick {
					diskOf(n).isSegmentFull.Store(diskOf(n).isFull.Load())
				}
				w.putLarge(c.leader)
				<-time.After(3 * time.Second)
			})
		}
	}
}

// The demotion would be appended, and could never be committed or undone.
func TestEmptyVoterIsNotDemotedWithoutAQuorumThatStores(t *testing.T) {
	virtual(t, func(t *testing.T) {
		w := newWard(t, 3)
		leader, sick, empty := w.leader(), w.followers()[0], w.followers()[1]
		diskOf(sick).isFull.Store(true)
		diskOf(sick).isSegmentFull.Store(true)
		w.kill(empty)
		diskOf(empty).Storage = cluster.NewDirStorage(t.TempDir(), empty.cfg.LogStore, empty.cfg.Logger)
		w.start(empty)

		<-time.After(5 * time.Second)
		if voters := leader.Status().Quorum.Voters; voters != 3 {
			t.Errorf("there are %d voters", voters)
		}

		// A full disk that still stores entries must not keep the node out.
		diskOf(sick).isSegmentFull.Store(false)
		mustPut(t, leader.Cluster, "after")
		sees(t, empty, "after")
	})
}

// As an entry, the large request would stop the writes that the sick voter still stores.
func TestDeadVoterIsRemovedBesideASickOne(t *testing.T) {
	for _, sickness := range []string{"full disk", "no large packets"} {
		runVirtual(t, sickness, func(t *testing.T) {
			w := newWard(t, 3)
			leader, followers := w.leader(), w.followers()
			sicknesses[sickness](w, followers[0])
			w.kill(followers[1])
			defer w.keepWriting(leader)()

			wantRefusal(t, leader.RemoveMember(within(t), followers[1].name, true), followers[:1]) // it is not known to be dead yet
			w.eventually("the removal", func() error { return leader.RemoveMember(within(t), followers[1].name, false) })
			<-time.After(3 * time.Second)
		})
	}
}

func TestSickNodeGetsNoVote(t *testing.T) {
	for _, sickness := range []string{"full disk", "no large packets"} {
		runVirtual(t, sickness, func(t *testing.T) {
			w := newWard(t, 4, func(c *cluster.Config) { c.BootstrapExpect = 3 })
			leader := w.leader()
			w.until("all have joined", func() bool { return len(leader.Configured()) == 4 })

			var voter, standIn *node
			for _, n := range w.followers() {
				if m, _ := leader.member(n.name); m.Role == cluster.RoleVoter {
					voter = n
				} else {
					standIn = n
				}
			}
			sicknesses[sickness](w, standIn)
			w.stop(voter)
			<-time.After(10 * time.Second)
			w.awaitQuorum(leader, cluster.Quorum{Voters: 3, Healthy: 2})

			w.network.Heal()
			diskOf(standIn).isFull.Store(false)
			w.awaitQuorum(leader, cluster.Quorum{Voters: 4, Healthy: 3})
		})
	}
}

func TestEveryNodeCountsAVoterThatLacksEntriesAsSick(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, role := range []string{"follower", "replaced leader"} {
		runVirtual(t, role, func(t *testing.T) {
			w := newWard(t, 3)
			sick, other := w.followers()[0], w.followers()[1]
			if role == "replaced leader" {
				sick = w.leader()
				w.transferTo(other.name, w.leader)
			}
			w.loseLargePackets(sick)
			w.putLarge(other)

			for _, n := range w.nodes {
				w.awaitQuorum(n, cluster.Quorum{Voters: 3, Healthy: 2})
			}
			<-time.After(time.Minute) // longer than a report lasts
			for _, n := range w.nodes {
				if m, _ := n.member(sick.name); m.Status != cluster.StatusAlive || !strings.Contains(m.Problem, "lacks recent entries") {
					t.Errorf("%s sees %+v", n.name, m)
				}
			}

			w.network.Heal()
			for _, n := range w.nodes {
				w.awaitQuorum(n, cluster.Quorum{Voters: 3, Healthy: 3, CanLose: 1})
			}
		})
	}
}

// Nothing is committed then, so the follower lacks no committed entry.
func TestVoterThatBlocksAllWritesIsSickAndCanBeRemoved(t *testing.T) {
	virtual(t, func(t *testing.T) {
		w := newWard(t, 2)
		leader, sick := w.leader(), w.followers()[0]
		diskOf(sick).isSegmentFull.Store(true)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := leader.Propose(ctx, put("blocked")); err == nil {
			t.Fatal("one of two voters has committed a write")
		}
		w.awaitQuorum(leader, cluster.Quorum{Voters: 2, Healthy: 1})

		must(t, leader.RemoveMember(within(t), sick.name, true))
		mustPut(t, leader.Cluster, "alone")
	})
}

func TestQuorumCountsConditions(t *testing.T) {
	virtual(t, func(t *testing.T) {
		w := newWard(t, 3)
		leader, other := w.leader(), w.followers()[0]
		incarnation, term := other.cfg.Incarnation, leader.Status().Term
		mustPropose(t, leader.Cluster, fsm.RegisterNode{Node: fsm.Node{Name: other.name, Incarnation: incarnation}})
		record := func(kind fsm.ConditionType) {
			mustPropose(t, leader.Cluster, fsm.RecordConditions{Node: other.name, Incarnation: incarnation, Term: term, Conditions: []fsm.NodeCondition{{Type: kind}}})
		}
		all := cluster.Quorum{Voters: 3, Healthy: 3, CanLose: 1}

		for _, kind := range []fsm.ConditionType{fsm.ConditionLogNotApplied, fsm.ConditionDiskStalled, fsm.ConditionDiskFull} {
			record(fsm.ConditionDiskLow)
			w.awaitQuorum(leader, all)
			record(kind)
			w.awaitQuorum(leader, cluster.Quorum{Voters: 3, Healthy: 2})
		}

		// A node knows its own conditions better than the log does.
		w.awaitQuorum(other, all)
		diskOf(leader).isFull.Store(true)
		w.awaitQuorum(leader, cluster.Quorum{Voters: 3, Healthy: 1})
	})
}

func TestHealthyVotersStayHealthy(t *testing.T) {
	virtual(t, func(t *testing.T) {
		w := newWard(t, 3)
		watch := func(phase string) {
			for range 200 {
				<-time.After(50 * time.Millisecond)
				for _, n := range w.nodes {
					if s := n.Status(); slices.ContainsFunc(s.Members, func(m cluster.Member) bool { return m.Problem != "" }) {
						t.Fatalf("%s, %s sees %+v", phase, n.name, s.Members)
					}
				}
			}
		}

		watch("while idle")
		w.transferTo(w.followers()[0].name, w.leader)
		watch("after an election")
		defer w.keepWriting(w.leader())()
		watch("under load")
	})
}

// The pool would drain it, and then wait for ever: one of three voters is not removed.
func TestPoolKeepsASickVoterOfThree(t *testing.T) {
	virtual(t, func(t *testing.T) {
		w := newWard(t, 3)
		leader, sick := w.leader(), w.followers()[0]
		pools := []*fsm.NodePool{{Name: "workers", Voters: true}}
		machines := []*fsm.PoolMachine{{ID: sick.name, Pool: "workers", State: fsm.PoolMachineJoined}}
		for _, n := range w.nodes {
			n.Diverge(func(s *fsm.State) *fsm.State { return fsmtest.WithPoolRows(s, pools, machines) })
		}

		w.loseLargePackets(sick)
		w.putLarge(leader)
		w.awaitQuorum(leader, cluster.Quorum{Voters: 3, Healthy: 2})
		if needed := leader.NeededVoters(); !slices.Equal(needed, []string{sick.name}) {
			t.Errorf("the pool keeps %v, want %s", needed, sick.name)
		}
	})
}

// To the leader, all others seem to lose its large packets.
func TestLeaderWithoutLargePacketsCanLeave(t *testing.T) {
	virtual(t, func(t *testing.T) {
		w := newWard(t, 3)
		w.reachLevel(fsm.NewestLevel)
		sick, others := w.leader(), w.followers()
		w.loseLargePackets(sick)
		for _, n := range others {
			w.network.SetPath(hostOf(sick.name), hostOf(n.name), simnet.Path{MaxWrite: 1400})
		}

		must(t, sick.Leave(within(t)))
		w.putLarge(others[0])
		w.awaitQuorum(others[0], cluster.Quorum{Voters: 2, Healthy: 2})
	})
}

// logLines is a log that a test can search.
type logLines struct {
	mu    sync.Mutex
	lines []string
}

func (l *logLines) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(line))
	return len(line), nil
}

func (l *logLines) count(text string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, line := range l.lines {
		if strings.Contains(line, text) {
			n++
		}
	}
	return n
}

func TestLeaderLogsOnceWhyADeadVoterStays(t *testing.T) {
	tier.Require(t, tier.CI)
	virtual(t, func(t *testing.T) {
		var log logLines
		w := newWard(t, 5, func(c *cluster.Config) {
			c.DeadVoterGrace, c.Logger = 10*time.Second, slog.New(slog.NewTextHandler(&log, nil))
		})
		leader, followers := w.leader(), w.followers()
		w.loseLargePackets(followers[0])
		w.putLarge(leader)
		w.kill(followers[1])
		diskOf(leader).isFull.Store(true)
		<-time.After(time.Minute)

		for _, want := range []string{followers[0].name + " lacks recent entries", leader.name + " has a full disk"} {
			if n := log.count(want); n != 1 {
				t.Errorf("%d lines of the log have %q, want 1", n, want)
			}
		}

		diskOf(leader).isFull.Store(false)
		w.until("the dead voter is removed", func() bool { return leader.Configured()[followers[1].name] == "" })
	})
}

// Moving the volume would be in vain.
func TestLeaveNamesASickVoterBeforeTheNodesData(t *testing.T) {
	virtual(t, func(t *testing.T) {
		w := newWard(t, 3)
		w.reachLevel(fsm.NewestLevel)
		leader, holder, dead := w.leader(), w.followers()[0], w.followers()[1]
		for _, cmd := range volumeOn(holder.name, 0)[:3] {
			mustPropose(t, leader.Cluster, cmd)
		}
		w.eventually("the volume is placed", func() error {
			_, err := leader.Propose(within(t), volumeOn(holder.name, leader.State().Term())[3])
			return err
		})

		w.kill(dead)
		w.awaitQuorum(holder, cluster.Quorum{Voters: 3, Healthy: 2})
		wantRefusal(t, holder.Leave(within(t)), []*node{dead})
	})
}

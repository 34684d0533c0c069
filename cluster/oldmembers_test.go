package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
)

// oldLevel is that of the newest release with which this version shares no cluster.
const oldLevel = fsm.OldestLevel - 1

func oldRelease(c *cluster.Cluster) { c.ActAsOldRelease(oldLevel, 0) }

// holdsOldLevel is the previous release with a hold.
func holdsOldLevel(c *cluster.Cluster) { c.ActAsOldRelease(oldLevel, fsm.OldestLevel) }

// oldCluster returns three running nodes at oldLevel, with the template "kept". Their next start is with this version.
func oldCluster(t *testing.T, release func(*cluster.Cluster)) *fleet {
	f := newFleet(t, 3)
	f.startAs(release, f.nodes...)
	f.reachLevel(oldLevel)
	mustPut(t, f.leader().Cluster, "kept")
	f.allSee("kept")
	return f
}

func (f *fleet) startAs(opened func(*cluster.Cluster), nodes ...*node) {
	f.t.Helper()
	for _, n := range nodes {
		n.opened = opened
	}
	f.start(nodes...)
	for _, n := range nodes {
		n.opened = nil
	}
}

// restAtLevel checks that nodes run, and are at a level, after they have had time to go beyond it.
func (f *fleet) restAtLevel(want int, nodes ...*node) {
	f.t.Helper()
	<-time.After(30 * time.Second)
	for _, n := range nodes {
		if level := n.State().Level(); level != want || n.RecordedLevel() != want || n.Err() != nil {
			f.t.Fatalf("%s has level %d and has recorded %d, want %d; its error: %v", n.name, level, n.RecordedLevel(), want, n.Err())
		}
	}
}

func wantOlderMembers(t *testing.T, err error, names string) {
	t.Helper()
	refusal, isRefused := errors.AsType[*fsm.Error](err)
	if !isRefused || !strings.Contains(err.Error(), "cannot share a cluster with "+names+":") || !strings.Contains(refusal.Hint, "stop all nodes") {
		t.Fatalf("got %v, want a refusal that names %s", err, names)
	}
}

// countedStorage counts how often the log is opened.
type countedStorage struct {
	cluster.Storage
	opens int
}

func (s *countedStorage) Open() (cluster.Stores, error) {
	s.opens++
	return s.Storage.Open()
}

func TestOlderMemberIsRefusedBeforeTheLogIsOpened(t *testing.T) {
	for name, c := range map[string]struct {
		others  func(*cluster.Cluster)
		isFirst bool
	}{
		"an older release":   {others: oldRelease},
		"a hold":             {others: holdsOldLevel},
		"without join peers": {others: oldRelease, isFirst: true},
	} {
		runVirtual(t, name, func(t *testing.T) {
			f := oldCluster(t, c.others)
			n := f.nodes[0]
			f.stop(n)
			storage := &countedStorage{Storage: cluster.NewDirStorage(n.cfg.DataDir, "", n.cfg.Logger)}
			n.cfg.Storage = storage
			if c.isFirst {
				n.cfg.Join, n.cfg.BootstrapExpect = nil, 1
			}

			wantOlderMembers(t, f.tryStart(n), "n2, n3")
			if storage.opens != 0 {
				t.Error("the log was opened")
			}

			f.startAs(c.others, n)
			f.restAtLevel(oldLevel, f.nodes...)
			sees(t, n, "kept")
		})
	}
}

func TestEmptyNodeJoinsOnlyAfterTheUpgrade(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := oldCluster(t, oldRelease)
		empty := f.add(3)
		wantOlderMembers(t, f.tryStart(empty), "n1, n2, n3")

		f.killAll()
		f.start(f.nodes...)
		f.restAtLevel(fsm.NewestLevel, f.nodes...)
		f.allSee("kept")
	})
}

func TestStartThatIsCanceledOpensNoOldLog(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := oldCluster(t, oldRelease)
		f.killAll()
		cfg := f.nodes[0].cfg
		storage := &countedStorage{Storage: cluster.NewDirStorage(cfg.DataDir, "", cfg.Logger)}
		cfg.Storage, cfg.Incarnation = storage, incarnations.Add(1)
		c, err := cluster.Open(cfg)
		must(t, err)
		defer c.Kill()

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := c.Start(ctx); !errors.Is(err, context.DeadlineExceeded) || storage.opens != 0 {
			t.Errorf("got %v, and the log was opened %d times", err, storage.opens)
		}
	})
}

func TestOlderMemberThatAppearsLaterStopsTheOthers(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := oldCluster(t, oldRelease)
		f.killAll()
		f.start(f.nodes[:2]...)
		f.startAs(oldRelease, f.nodes[2])

		for _, n := range f.nodes[:2] {
			wantOlderMembers(t, f.ends(n), "n3")
		}
		f.startAs(oldRelease, f.nodes[:2]...)
		f.restAtLevel(oldLevel, f.nodes...)
	})
}

func TestDeadMemberHoldsBackOnlyTheNewestLevel(t *testing.T) {
	for name, resolve := range map[string]func(f *fleet, dead *node){
		"it returns": func(f *fleet, dead *node) {
			f.start(dead)
			sees(f.t, dead, "kept", "new")
		},
		"it is removed": func(f *fleet, dead *node) {
			must(f.t, f.leader().RemoveMember(within(f.t), dead.name, false))
		},
		"it returns with the old release first": func(f *fleet, dead *node) {
			f.startAs(oldRelease, dead)
			f.stop(f.nodes[0])
			f.start(f.nodes[0])
			f.restAtLevel(fsm.OldestLevel, f.nodes[:2]...)

			f.kill(dead)
			f.start(dead)
		},
	} {
		runVirtual(t, name, func(t *testing.T) {
			f := oldCluster(t, oldRelease)
			f.killAll()
			living := f.nodes[:2]
			f.start(living...)
			f.restAtLevel(fsm.OldestLevel, living...)
			mustPut(t, f.leader().Cluster, "new")

			resolve(f, f.nodes[2])
			f.restAtLevel(fsm.NewestLevel, living...)
		})
	}
}

func TestRecoveryBelowTheLevel(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := oldCluster(t, oldRelease)
		f.killAll()
		n := f.nodes[0]
		_, err := cluster.Recover(n.cfg.DataDir, cluster.RecoverOptions{Name: n.name})
		must(t, err)

		f.start(n)
		f.restAtLevel(fsm.NewestLevel, n)
		sees(t, n, "kept")
	})
}

// The only join peer is dead, so the two other nodes elect a leader, but never learn each other's level.
func TestNodeBelowTheLevelDoesNoWork(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := oldCluster(t, oldRelease)
		f.killAll()
		n2, n3 := f.nodes[1], f.nodes[2]
		n2.cfg.Join, n3.cfg.Join = []string{f.nodes[0].cfg.GossipAddr}, []string{f.nodes[0].cfg.GossipAddr}
		var tasks, starts atomic.Int32
		withWork := func(c *cluster.Cluster) {
			c.WhileLeader("count", func(context.Context, uint64) error { tasks.Add(1); return nil })
			c.HandleConsoles(greet)
			c.HandlePortStreams(greet)
			c.HandleVolumeStreams(greet)
		}
		f.startAs(withWork, n2, n3)
		defer n2.OnLevel(func() { starts.Add(1) })()
		n2.OnLevel(func() { t.Error("a canceled start ran") })()

		f.restAtLevel(oldLevel, n2, n3)
		why := fmt.Sprint("does not serve yet: its state is at feature level ", oldLevel)
		for what, got := range map[string]string{
			"status":  n2.Status().Problem,
			"wait":    textOf(n2.AwaitLevel(within(t))),
			"removal": textOf(n2.RemoveMember(within(t), "n1", true)),
		} {
			if !strings.Contains(got, why) {
				t.Errorf("%s: got %q, want %q", what, got, why)
			}
		}
		if streams := countGreetings(t, n3, "n2"); tasks.Load() != 0 || starts.Load() != 0 || streams != 0 {
			t.Errorf("below the level: %d tasks, %d starts, %d streams", tasks.Load(), starts.Load(), streams)
		}

		f.stop(n3)
		n3.cfg.Join = []string{n2.cfg.GossipAddr}
		f.startAs(withWork, n3)
		f.restAtLevel(fsm.OldestLevel, n2, n3)
		if streams := countGreetings(t, n3, "n2"); tasks.Load() == 0 || starts.Load() != 1 || streams != 3 {
			t.Errorf("at the level: %d tasks, %d starts, %d streams", tasks.Load(), starts.Load(), streams)
		}
	})
}

func textOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func greet(conn net.Conn) {
	_, _ = io.WriteString(conn, "hello")
	_ = conn.Close()
}

// countGreetings opens each kind of stream to a node, and returns how many reach its handler.
func countGreetings(t *testing.T, from *node, to string) (n int) {
	for _, dial := range []func(context.Context, string) (net.Conn, error){from.DialConsole, from.DialPortStream, from.DialVolumeStream} {
		conn, err := dial(within(t), to)
		if err != nil {
			continue
		}

		if text, _ := io.ReadAll(conn); string(text) == "hello" {
			n++
		}
		_ = conn.Close()
	}
	return n
}

func TestWaitForTheLevelEndsWithTheNode(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := newFleet(t, 3)
		n := f.nodes[0]
		f.start(n)
		time.AfterFunc(time.Second, n.Kill)

		if err := n.AwaitLevel(context.Background()); !strings.Contains(textOf(err), "it has not joined a cluster") {
			t.Errorf("got %v", err)
		}
	})
}

func TestOnLevelsCancelWaitsForTheStart(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := newFleet(t, 1)
		n := f.nodes[0]
		begun := make(chan struct{})
		var isDone atomic.Bool
		var cancel func()
		f.startAs(func(c *cluster.Cluster) {
			cancel = c.OnLevel(func() {
				close(begun)
				<-time.After(time.Second)
				isDone.Store(true)
			})
		}, n)

		<-begun
		cancel()
		if !isDone.Load() {
			t.Error("cancel returned while the start ran")
		}
		cancel()

		hasRun := false
		defer n.OnLevel(func() { hasRun = true })()
		if !hasRun {
			t.Error("at the level, OnLevel returned before the start")
		}
	})
}

func TestLevelToRaise(t *testing.T) {
	const oldest, newest = fsm.OldestLevel, fsm.NewestLevel
	for name, c := range map[string]struct {
		n2, n3  int
		ignored []string
		want    int
	}{
		"all are known":              {newest, newest, nil, newest},
		"one holds the level":        {newest, oldest, nil, oldest},
		"one is silent":              {newest, 0, []string{"n3"}, oldest},
		"a dead holder":              {newest, oldLevel, []string{"n3"}, oldest},
		"an unknown one responds":    {newest, 0, nil, 0},
		"one is old, and one silent": {oldLevel, 0, []string{"n3"}, oldLevel},
	} {
		if got := cluster.LevelToRaise(map[string]int{"n1": newest, "n2": c.n2, "n3": c.n3}, c.ignored); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestOnlyALastingSilenceRaisesTheLevel(t *testing.T) {
	rejoin := cluster.LAN().Rejoin
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.SetLevel(oldLevel - 1)
		f.Set(func(w *world) { w.Others["n3"].Old, w.Others["n3"].Err = true, errSilent })
		pass := f.LevelRaiser()
		for _, step := range []struct {
			what   string
			after  time.Duration
			isDead bool
			probe  error
			want   string
		}{
			{"a lost probe", 0, false, errSilent, ""},
			{"it is still alive by gossip", rejoin, false, errSilent, ""},
			{"the first silence", rejoin, true, errSilent, ""},
			{"it responds", rejoin / 2, true, nil, ""},
			{"the second silence", rejoin / 2, true, errSilent, ""},
			{"that goes on", rejoin / 2, true, errSilent, ""},
			{"that has lasted", rejoin / 2, true, errSilent, "propose fsm.RaiseLevel"},
		} {
			synctest.Sleep(step.after)
			if step.isDead {
				f.MarkDead("n3")
			}
			f.Change(func(w *world) { w.Others["n3"].Err = step.probe })

			pass()
			wantOrders(t, f, step.what, 0, step.want)
		}
	})
}

func TestNoMemberIsRemovedBelowTheLevel(t *testing.T) {
	for level, want := range map[int]string{oldLevel: "", fsm.OldestLevel: "n4"} {
		cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
			f.SetLevel(level)
			f.Set(func(w *world) { w.Leader, w.Voter4, w.Others["n4"] = "n1", true, &cluster.Other{} })
			f.MarkDead("n4")
			synctest.Sleep(24 * time.Hour)

			if got := f.NextChange(); got != want {
				t.Errorf("at level %d, the leader would remove %q, want %q", level, got, want)
			}
		})
	}
}

func TestNewClusterAddsNoOlderNode(t *testing.T) {
	for isOld, want := range map[bool]string{true: "", false: "n4"} {
		cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
			f.Set(func(w *world) { w.Leader, w.Others["n4"] = "n1", &cluster.Other{Old: isOld} })

			if got := f.NextChange(); got != want {
				t.Errorf("n4 is old: %t; the leader would add %q, want %q", isOld, got, want)
			}
		})
	}
}

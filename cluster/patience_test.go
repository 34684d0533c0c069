package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

func TestPatienceWithLateLeaders(t *testing.T) {
	type beat struct {
		leader string
		term   uint64
		at     time.Duration
	}
	const ms = time.Millisecond
	for _, c := range []struct {
		what  string
		beats []beat
		at    time.Duration
		want  time.Duration
	}{
		{"no leader yet", nil, 0, 200 * ms},
		{"heard in time", []beat{{"n1", 2, 0}, {"n1", 2, 40 * ms}, {"n1", 2, 80 * ms}}, 90 * ms, 200 * ms},
		{"heard late", []beat{{"n1", 2, 0}, {"n1", 2, 150 * ms}, {"n1", 2, 190 * ms}}, 200 * ms, 450 * ms},
		{"after a lost election", []beat{{"n1", 2, 0}, {"n1", 2, 390 * ms}}, 400 * ms, time.Second},
		{"the leader is another", []beat{{"n1", 2, 0}, {"n2", 3, 900 * ms}}, time.Second, 200 * ms},
		{"the same leader, elected again", []beat{{"n1", 2, 0}, {"n1", 3, 900 * ms}}, time.Second, 200 * ms},
		{"remembered after a minute", []beat{{"n1", 2, 0}, {"n1", 2, 150 * ms}, {"n2", 3, time.Minute}}, time.Minute + time.Second, 450 * ms},
		{"forgotten after two", []beat{{"n1", 2, 0}, {"n1", 2, 150 * ms}, {"n2", 3, time.Minute}}, 2*time.Minute + time.Second, 200 * ms},
		{"forgotten in silence", []beat{{"n1", 2, 0}, {"n1", 2, 150 * ms}}, time.Hour, 200 * ms},
	} {
		start := time.Unix(1e9, 0)
		s := &cluster.Silence{}
		for _, b := range c.beats {
			s.Note(b.leader, b.term, start.Add(b.at))
		}
		if got := s.PatienceAt(cluster.LAN(), start.Add(c.at)); got != c.want {
			t.Errorf("%s: waits %v, want %v", c.what, got, c.want)
		}
	}
	late := &cluster.Silence{}
	late.Note("n1", 1, time.Unix(0, 0))
	late.Note("n1", 1, time.Unix(9, 0))
	if got := late.PatienceAt(cluster.WAN(), time.Unix(9, 0)); got != cluster.WAN().Heartbeat {
		t.Errorf("far apart: waits %v, want %v", got, cluster.WAN().Heartbeat)
	}
}

func TestPatienceWithDeposedLeaders(t *testing.T) {
	for what, c := range map[string]struct {
		leader        string
		silence, want time.Duration
	}{
		"patience would have kept it": {"n1", time.Second, time.Second},
		"it was frozen":               {"n1", time.Second + 1, 200 * time.Millisecond},
		"another was heard last":      {"n2", time.Second, 200 * time.Millisecond},
	} {
		start, s := time.Unix(1e9, 0), &cluster.Silence{}
		s.Note("n1", 2, start)
		s.NoteDeposed(cluster.LAN(), c.leader, 2, start.Add(c.silence))
		if got := s.PatienceAt(cluster.LAN(), start.Add(c.silence)); got != c.want {
			t.Errorf("%s: waits %v, want %v", what, got, c.want)
		}
	}
}

func TestGrowthOfALargeCluster(t *testing.T) {
	start, g := time.Unix(1e9, 0), &cluster.Growth{}
	for _, step := range []struct {
		what                           string
		second, known, living, servers int
		want                           bool
	}{
		{"a small cluster", 0, 3, 3, 3, false},
		{"it grows, and stays small", 1, 7, 7, 7, false},
		{"a node is replaced", 2, 8, 7, 7, false},
		{"gossip brings more", 3, 21, 20, 7, true},
		{"they are added", 11, 21, 20, 20, true},
		{"a little later", 20, 21, 20, 20, true},
		{"nobody has joined for a while", 21, 21, 19, 20, false},
		{"a node is back", 22, 21, 20, 20, false},
		{"one is removed", 23, 21, 19, 19, false},
		{"another takes its place", 24, 22, 20, 19, true},
	} {
		now := start.Add(time.Duration(step.second) * time.Second)
		if got := g.Note(step.known, step.living, step.servers, now); got != step.want {
			t.Errorf("%s: is growing: %t", step.what, got)
		}
	}
}

// A new cluster has neither a large configuration nor a feature level while its nodes join.
func TestGossipAloneLengthensTheTimers(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		joins := &cluster.Growth{}
		for nodes := 4; nodes <= 8; nodes++ {
			f.Set(func(w *world) { w.Others[fmt.Sprint("n", nodes)] = &cluster.Other{} })

			want := cluster.LAN().Heartbeat
			if nodes == 8 {
				want = cluster.LAN().Patience
			}
			if got := f.FollowerTimeout(joins); got != want {
				t.Errorf("with %d nodes it waits %v, want %v", nodes, got, want)
			}
		}
	})
}

func TestTimersFollowRoleAndSize(t *testing.T) {
	for words, want := range map[string][2]int64{ // heartbeat timeout and lease, in milliseconds
		"":                         {200, 200},
		"growing":                  {1000, 200},
		"growing leaderless":       {200, 200},
		"large":                    {400, 200},
		"large growing":            {1000, 200},
		"large growing leaderless": {400, 200},
		"large paced":              {1000, 200},
		"leads":                    {200, 200},
		"leads growing":            {800, 800},
		"leads large":              {800, 800},
	} {
		heartbeat, lease := cluster.TimersOf(cluster.LAN(), strings.Fields(words)...)
		if got := [2]int64{heartbeat.Milliseconds(), lease.Milliseconds()}; got != want {
			t.Errorf("%q: the timers are %v, want %v", words, got, want)
		}
	}
}

// TestALeaderThatGaveUpStandsAgain holds back all answers to the leader until it
// gives up. The timers of all nodes are too long to elect anybody in this test.
func TestALeaderThatGaveUpStandsAgain(t *testing.T) {
	tier.Require(t, tier.CI)
	nets := map[string]*cluster.LateNetwork{}
	f := running(t, 3, func(c *cluster.Config) {
		nets[c.Name] = cluster.NewLateNetwork()
		c.Network = nets[c.Name]
		c.Timing.Heartbeat, c.Timing.Election = time.Hour, time.Hour
	})
	leader := f.leader()
	since := time.Now()
	mustPut(t, leader.Cluster, "before")
	f.until(leader.name+" has led for a while", func() bool { return time.Since(since) >= 2*time.Second })
	term := leader.Status().Term
	nets[leader.name].Held.Lock()
	f.until(leader.name+" gives up", func() bool { return leader.Status().Leader == "" })
	nets[leader.name].Held.Unlock()
	mustPut(t, f.followers()[0].Cluster, "after")
	if now := f.leader(); now != leader || now.Status().Term <= term {
		t.Errorf("%s leads in term %d, before it was %s in term %d", now.name, now.Status().Term, leader.name, term)
	}
	f.until("the state names the leader", func() bool {
		row, _ := leader.State().Clusters.Get("cluster")
		return row.FeatureLevel >= fsm.LevelTruth && row.LeaderTerm == leader.Status().Term && row.Leader == leader.name
	})
}

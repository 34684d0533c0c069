package cluster_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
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

// TestALeaderThatGaveUpStandsAgain holds back all answers to the leader until it
// gives up. The timers of all nodes are too long to elect anybody in this test.
func TestALeaderThatGaveUpStandsAgain(t *testing.T) {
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

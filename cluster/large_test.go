package cluster_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cluster"
)

// The times in these tests are virtual.
func TestABusyNodeOfALargeClusterIsAlive(t *testing.T) {
	for name, tt := range map[string]struct {
		nodes     int
		silent    time.Duration
		hasExited bool
		want      bool
	}{
		"it is late":                     {8, 9 * time.Second, false, true},
		"it stays silent":                {8, 11 * time.Second, false, false},
		"its process has exited":         {8, 2 * time.Second, true, false},
		"it is late, in a small cluster": {7, 2 * time.Second, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := cluster.NewCrowd(t, tt.nodes)
			port, _ := c.Start("n5")
			if !c.Answers("n5") {
				t.Fatal("n5 does not answer")
			}

			c.Unplug("n5")
			if tt.hasExited {
				port.Close()
			}
			<-time.After(tt.silent)
			if got := c.IsAlive("n5"); got != tt.want {
				t.Errorf("%s: alive: %t", name, got)
			}
		})
	}
}

func TestALargeClusterCallsNodesThatGossipHasNotBrought(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster.NewCrowd(t, 8)
		c.Start("n5")
		c.Forget("n5")
		if !c.Answers("n5") {
			t.Error("the address in Raft's configuration was not dialled")
		}
	})
}

func TestAbsentMembersOfALargeClusterCostFewHandshakes(t *testing.T) {
	for nodes, want := range map[int]struct{ rejoins, probes int }{7: {6, 6}, 50: {1, 2}} {
		c := cluster.NewCrowd(t, nodes)
		if got := c.Rejoins(); got != want.rejoins {
			t.Errorf("%d nodes: %d are joined again at once, want %d", nodes, got, want.rejoins)
		}
		if got := c.ForeignProbes("n4"); len(got) != want.probes || !slices.Contains(got, "n4") {
			t.Errorf("%d nodes: %v are probed, want %d with n4", nodes, got, want.probes)
		}
	}
}

func TestLateProbesOfALargeClusterCostLittle(t *testing.T) {
	for name, tt := range map[string]struct {
		nodes     int
		udpWorks  bool
		wantAsked int
		wantTCP   bool
	}{
		"small":              {7, true, 3, true},
		"large":              {8, true, 1, false},
		"large, without UDP": {8, false, 3, true},
	} {
		asked, byTCP := cluster.NewCrowd(t, tt.nodes).LateProbe(tt.udpWorks)
		if asked != tt.wantAsked || byTCP != tt.wantTCP {
			t.Errorf("%s: %d nodes repeat the probe; by TCP: %t", name, asked, byTCP)
		}
	}
}

func TestRaftWaitsLongerForNonVoters(t *testing.T) {
	for node, want := range map[string]time.Duration{"n3": time.Second, "n4": 5 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			c := cluster.NewCrowd(t, 8)
			c.Start(node)
			conn, err := c.DialRaft(node)
			must(t, err)

			begin := time.Now()
			must(t, conn.SetDeadline(begin.Add(time.Second)))
			if _, err := conn.Read(make([]byte, 1)); err == nil || time.Since(begin) != want {
				t.Errorf("%s: %v after %v, want a timeout after %v", node, err, time.Since(begin), want)
			}
		})
	}
}

func TestVotersKeepSpareStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster.NewCrowd(t, 8)
		streams := map[string]chan struct{}{}
		for _, node := range []string{"n3", "n4"} {
			_, streams[node] = c.Start(node)
			c.MarkAlive(node)
		}
		closing, _ := c.Start("n5")
		c.MarkAlive("n5")

		c.PrepareFailover()
		<-time.After(13 * time.Second)
		if len(streams["n3"]) != 1 || len(streams["n4"]) != 1 {
			t.Fatalf("%d streams to a voter and %d to a non-voter, want one to each", len(streams["n3"]), len(streams["n4"]))
		}

		c.Unplug("n3")
		if !c.Answers("n3") {
			t.Error("a call needs a new connection")
		}

		closing.Close()
		synctest.Wait()
		_, streams["n5"] = c.Start("n5")

		// n4 is reached by its spare, and n5 by a new stream.
		for _, node := range []string{"n4", "n5"} {
			conn, err := c.DialRaft(node)
			must(t, err)
			_, err = conn.Write([]byte{1})
			must(t, err)
			_, err = conn.Read(make([]byte, 1))
			must(t, err)
			if got := len(streams[node]); got != 1 {
				t.Errorf("%s has got %d streams, want 1", node, got)
			}
		}
	})
}

func TestNoSparesAreDialledWhileTheClusterChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster.NewCrowd(t, 9)
		_, streams := c.Start("n4")
		c.MarkAlive("n4")
		c.PrepareFailover()
		synctest.Wait()
		c.DropLast()
		synctest.Wait()

		<-time.After(4500 * time.Millisecond)
		if len(streams) != 0 {
			t.Error("a spare was dialled just after a change")
		}
		<-time.After(time.Second)
		if len(streams) != 1 {
			t.Error("no spare was dialled afterwards")
		}
	})
}

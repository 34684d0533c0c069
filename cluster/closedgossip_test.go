package cluster_test

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/peer"
)

// A dead node's gossip can be recorded and sent again. It keeps nobody alive.
func TestGossipAloneIsNoLife(t *testing.T) { virtual(t, testGossipAloneIsNoLife) }

func testGossipAloneIsNoLife(t *testing.T) {
	f := running(t, 3, closed, func(c *cluster.Config) { c.Timing.PeerTimeout = 200 * time.Millisecond })
	leader, gone := f.leader(), f.followers()[0]
	gone.ClosePort()
	f.until(gone.name+" counts as dead, although its gossip goes on", func() bool {
		alive, _ := leader.Alive(gone.name)
		return !alive
	})
}

// A node with another key, or with none, does not get in, and is told why.
func TestClosedToOthers(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewRegistry()
	f := running(t, 1, closed, func(c *cluster.Config) { c.Metrics = reg })
	var other cluster.Config
	closed(&other)
	other.Keys.Secret = peer.NewSecret()
	for name, key := range map[string]*cluster.Keys{"stranger": other.Keys, "keyless": nil} {
		n := f.add(1, func(c *cluster.Config) { c.Name, c.Keys, c.Join = name, key, []string{f.nodes[0].cfg.GossipAddr} })
		if err := f.tryStart(n); err == nil || !strings.Contains(err.Error(), "--cluster-key-file") {
			t.Errorf("%s starts with %v", name, err)
		}
		if members := f.nodes[0].Status().Members; len(members) > 1 {
			t.Errorf("%s is a member: %v", name, members)
		}
	}
	conn, err := net.Dial("udp", f.nodes[0].cfg.GossipAddr)
	must(t, err)
	defer conn.Close()
	f.until("packets of strangers are counted", func() bool {
		_, err := conn.Write([]byte("hello"))
		return err == nil && counted(t, reg, "paceline_cluster_unsealed_packets_total") > 0
	})
}

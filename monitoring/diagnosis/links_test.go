package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func (c *cluster) setLinks(from string, links ...diagnosis.BrokenLink) {
	r := c.in.Reports[from]
	r.Links = links
	c.in.Reports[from] = r
}

func TestBrokenLinksAreNamed(t *testing.T) {
	for _, tt := range []struct {
		link          diagnosis.BrokenLink
		message, hint string
	}{
		{
			diagnosis.BrokenLink{Fault: diagnosis.PeerPortBlocked, Addr: "10.0.0.3:7701", Via: "n1"},
			"n2 cannot reach n3 on port 7701; its key requests go through n1", "from n2 to 10.0.0.3:7701",
		},
		{
			diagnosis.BrokenLink{Fault: diagnosis.LargePacketsLost, Addr: "[fd00::3]:7701"},
			"n2 cannot reach n3 on port 7701 with large packets", "MTU",
		},
		{
			diagnosis.BrokenLink{Fault: diagnosis.InstancePortBlocked, Addr: "10.0.0.3:20001"},
			"n2 cannot reach instances on n3, such as on port 20001", "--instance-ports of node n3",
		},
	} {
		c, code := newCluster(t), string(tt.link.Fault)
		tt.link.To, tt.link.Since = "n3", c.in.Now.Add(-time.Minute)
		c.setLinks("n2", tt.link)

		p := c.expect(code + " n3")[0]
		contains(t, p.Message, tt.message)
		contains(t, p.Hint, tt.hint)
		if !p.Since.Equal(tt.link.Since) {
			t.Errorf("%s since %v", code, p.Since)
		}

		c.setLinks("n1", tt.link)
		contains(t, c.expect(code + " n3")[0].Message, "n1, n2 cannot reach")

		c.setLinks("n1")
		delete(c.in.Reports, "n2")
		c.expect()
		if !c.diagnose().Unknown(code, "n3") {
			t.Errorf("%s counts as resolved although its reporter is silent", code)
		}
	}
}

func TestGossipStandsInForAReportThatCannotArrive(t *testing.T) {
	c := newCluster(t)
	c.in.GossipedLinks = map[string][]diagnosis.BrokenLink{"n3": {{To: "n1", Addr: "10.0.0.1:7701", Fault: diagnosis.LargePacketsLost}}}
	c.expect()

	delete(c.in.Reports, "n3")
	contains(t, c.expect("large_packets_lost n1")[0].Message, "n3 cannot reach n1 on port 7701 with large packets")

	c.in.Cluster.Members[2].Problem = "lacks recent entries of the Raft log"
	c.in.Cluster.Quorum = client.Quorum{Voters: 3, Healthy: 2}
	c.expectHint("quorum_at_risk", "lower the MTU of the interfaces of n3 and n1")
	if cause := c.findingWith("quorum_at_risk").Cause; cause.Code != "large_packets_lost" {
		t.Errorf("the cause is %+v", cause)
	}

	c.setConditions("n3", fsm.ConditionDiskFull)
	c.expectHint("quorum_at_risk", "repair the voters")
}

func TestCutOffNodeIsNotToBeRestarted(t *testing.T) {
	c := newCluster(t)
	c.setLinks("n1", diagnosis.BrokenLink{To: "n3", Addr: "10.0.0.3:7701", Fault: diagnosis.PeerPortBlocked})
	c.markDown("n3")
	c.expectHint("node_down", "it is running: check the firewalls")

	c.in.Cluster.Leader = ""
	c.expectHint("no_leader", "repair the network")
}

func TestFailingKeyRequestsAreNamedUntilTheirCauseIs(t *testing.T) {
	c := newCluster(t)
	failFor := func(d time.Duration) {
		r := c.in.Reports["n3"]
		r.KeysFailingFor = fsm.Duration(d)
		c.in.Reports["n3"] = r
	}

	failFor(9 * time.Second)
	c.expect()
	failFor(10 * time.Second)
	c.expect("key_requests_failing n3")

	returned, _ := c.State().Nodes.Get("n1")
	again := *returned
	again.Incarnation++
	c.Must(fsm.RegisterNode{Node: again})
	if r := c.diagnose(); !r.Unknown("key_requests_failing", "n3") {
		t.Errorf("n3 is blamed although n1 has only just returned: %+v", r.Problems)
	}
	c.pass(20 * time.Second)
	c.expect("key_requests_failing n3")

	c.setLinks("n2", diagnosis.BrokenLink{To: "n3", Fault: diagnosis.PeerPortBlocked, Addr: "10.0.0.3:7701", Since: c.in.Now})
	c.expect("peer_port_blocked n3")
}

func TestNodeThatCannotDialTheLeaderIsNotToBeRestarted(t *testing.T) {
	c := newCluster(t)
	c.setConditions("n3", fsm.ConditionLogNotApplied)
	c.expectHint("log_not_applied", "check the disk and the log of node n3, and the firewalls") // no report names the link yet

	c.setLinks("n3", diagnosis.BrokenLink{To: "n1", Addr: "10.0.0.1:7701", Fault: diagnosis.PeerPortBlocked})
	if cause := c.findingWith("log_not_applied").Cause; cause.Code != "peer_port_blocked" || cause.Name != "n1" {
		t.Errorf("the cause is %+v", cause)
	}
}

func TestRunningNodeThatCannotRegisterIsNotToBeRestarted(t *testing.T) {
	c := newCluster(t)
	c.markDown("n3")
	c.expectHint("node_down", "restart it")

	c.in.Unregistered = []string{"n3"}
	c.expectHint("node_down", "it is running, but has not registered")
}

func TestBlockedNodeNamesItsFirewall(t *testing.T) {
	c := newCluster(t)
	c.setLinks("n2", diagnosis.BrokenLink{To: "n1", Addr: "10.0.0.1:7701", Fault: diagnosis.PeerPortBlocked})
	c.in.Cluster.Leader = ""
	c.expectHint("no_leader", "check the firewalls and routes from n2 to 10.0.0.1:7701")
}

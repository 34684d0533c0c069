package diagnosis_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// causes lists the findings as "code name", followed by "< code name" if they have a cause.
func (c *cluster) causes() (lines []string) {
	r := c.diagnose()
	for _, p := range slices.Concat(r.Problems, r.Warnings) {
		line := strings.TrimSpace(p.Code + " " + p.Name)
		if p.Cause != (client.ProblemRef{}) {
			line += " < " + strings.TrimSpace(p.Cause.Code+" "+p.Cause.Name)
		}
		lines = append(lines, line)
	}
	return lines
}

func (c *cluster) loseVoter(name string) {
	c.markDown(name)
	c.in.Cluster.Quorum = client.Quorum{Voters: 3, Healthy: 2}
}

func TestCauses(t *testing.T) {
	for name, tc := range map[string]struct {
		story func(*cluster)
		want  []string
	}{
		"a dead node explains the quorum and a short group": {
			func(c *cluster) {
				c.loseVoter("n3")
				c.pass(time.Minute)
			},
			[]string{"quorum_at_risk < node_down n3", "node_down n3", "too_few_healthy web < node_down n3"},
		},
		"but not a group whose program fails": {
			func(c *cluster) {
				c.loseVoter("n3")
				c.pass(time.Minute)
				c.fail("web-1", "exit status 1")
			},
			[]string{"quorum_at_risk < node_down n3", "node_down n3", "too_few_healthy web"},
		},
		"nor does a silent node explain instances that were missing before": {
			func(c *cluster) {
				c.Must(fsm.SetDesired{Group: "web", To: 4})
				c.pass(time.Minute)
				c.in.Cluster.Members[2].Status = "dead"
			},
			[]string{"node_unreachable n3", "too_few_healthy web"},
		},
		"a full disk explains the quorum": {
			func(c *cluster) {
				c.setConditions("n3", fsm.ConditionDiskFull)
				c.in.Cluster.Members[2].Problem = "has a full disk"
				c.in.Cluster.Quorum = client.Quorum{Voters: 3, Healthy: 2}
			},
			[]string{"quorum_at_risk < disk_full n3", "disk_full n3"},
		},
		"a chain is followed to its beginning": {
			func(c *cluster) {
				c.loseVoter("n3")
				c.blockPeerPort("n1", "n3")
			},
			[]string{
				"quorum_at_risk < peer_port_blocked n3", "peer_port_blocked n3", "node_down n3 < peer_port_blocked n3",
				"group_degraded web < peer_port_blocked n3",
			},
		},
		"a crash loop explains a short group": {
			func(c *cluster) {
				id := "web-3"
				for range 3 {
					c.fail(id, "exit status 1")
					c.pass(10 * time.Second)
					id = c.launch("n3")
					c.pass(10 * time.Second)
				}
				c.fail(id, "exit status 1")
			},
			[]string{"too_few_healthy web < crash_loop web", "crash_loop web"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			tc.story(c)
			if got := c.causes(); !slices.Equal(got, tc.want) {
				t.Errorf("got  %q\nwant %q", got, tc.want)
			}
		})
	}
}

func (c *cluster) blockPeerPort(from, to string) {
	r := c.in.Reports[from]
	r.Links = append(r.Links, diagnosis.BrokenLink{To: to, Addr: to + ":7701", Fault: diagnosis.PeerPortBlocked, Since: c.in.Now})
	c.in.Reports[from] = r
}

// What a program or a machine has said never gets into the summary.
func TestSummaryAndDetail(t *testing.T) {
	c := newCluster(t)
	c.setConditions("n2", fsm.ConditionDiskLow)
	c.fail("web-3", "exec: not found; giving up")

	var got []string
	for _, p := range c.expect("disk_low n2", "group_degraded web") {
		got = append(got, p.Summary, p.Detail)
	}
	want := []string{"node n2: the disk is almost full", "details", "group web has 2 of 3 instances healthy", "exec: not found; giving up"}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestTwoLostNodesExplainRequestsThatReachNoInstance(t *testing.T) {
	for want, sample := range map[string]diagnosis.Sample{
		"requests_failing web < node_unreachable n2": failing(30, 20, "no_connection"),
		"requests_waiting web < node_unreachable n2": web(diagnosis.Flow{Requests: 30, Waiting: 200}),
		"requests_failing web":                       failing(30, 20, "instance_5xx"),
	} {
		c := newCluster(t)
		c.send(func(string, int) diagnosis.Sample { return sample })
		c.pass(25 * time.Second)
		c.in.Cluster.Members[1].Status = "dead"
		c.in.Cluster.Members[2].Status = "dead"

		if got := c.causes(); !slices.Contains(got, want) {
			t.Errorf("got %q, want %q among them", got, want)
		}
	}
}

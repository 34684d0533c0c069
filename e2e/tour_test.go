//go:build linux

package e2e_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// TestComposeTour runs docs/tour.md as it is printed, each time on a new cluster and with another leader.
func TestComposeTour(t *testing.T) {
	full(t)
	t.Parallel()

	for round := range repeats(1, 10) {
		t.Run(fmt.Sprintf("n%d of three", round%3+1), func(t *testing.T) { takeTour(t, 3, round%3) })
	}
	for leader := range rounds(0, 5) {
		t.Run(fmt.Sprintf("n%d of five", leader+1), func(t *testing.T) { takeTour(t, 5, leader) })
	}
}

func takeTour(t *testing.T, nodes, leader int) {
	c := compose(t, nodes)
	term := c.terminal(repositoryFile(t, "docs/tour.md"))

	term.paste("compose up")
	c.makeLeader(c.nodes[leader])
	term.paste("show()")
	term.paste("policies/quiet")
	term.paste("lookup")
	routed := instancesIn(term.paste("/route"))

	served := instancesIn(term.paste("/whoami"))
	if len(served) != 3 || served[0] != served[1] || served[0] != served[2] {
		t.Errorf("one cookie led to the instances %q", served)
	}

	term.paste("push 500")
	before := term.paste("state()")
	checkOwners(t, before)
	if got := instancesIn(before); len(got) != 3 || !slices.Equal(got, routed) {
		t.Errorf("the sessions are at %q, and were routed to %q", got, routed)
	}

	c.makeLeader(c.nodes[leader]) // a busy machine may have caused an election
	killed := term.paste("compose kill")
	old := c.checkNewLeader(term, killed)
	if !strings.Contains(killed, "the same state") {
		term.run(`show nodes/$old state | grep down`) // the only excuse that the page gives
	}

	healed := term.paste("nodes/$old")
	checkOwners(t, healed)
	checkSurvivors(t, before, healed, old.name)
	checkSameState(term, c.others(old))

	term.paste("cooldown")
	term.paste("push 0")
	term.paste("compose up")
	c.awaitNodes()
	checkSameState(term, c.nodes)

	term.paste("compose down")
	term.finish()
}

func instancesIn(out string) []string { return captures(`"instance":"(\w+)"`, out) }

// makeLeader waits for a whole cluster, and hands its leadership to a node.
func (c *composed) makeLeader(n *node) {
	c.t.Helper()
	c.awaitNodes()
	eventually(c.t, settleDeadline, n.name+" leads", func() error {
		leader := c.leaderAmong(c.nodes...)
		if leader == n {
			return nil
		}

		_, err := leader.cli().TransferLeadership(c.t.Context(), n.name)
		return fmt.Errorf("%s leads: %w", leader.name, err)
	})
}

// checkNewLeader checks that the node $old is dead and that out names another leader. It returns the dead node.
func (c *composed) checkNewLeader(term *terminal, out string) *node {
	c.t.Helper()
	name := term.run("echo $old")
	old := c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return n.name == name })]
	if old.ready() == nil {
		c.t.Fatalf("%s still runs", name)
	}

	if leaders := captures(`"leader":"(\w+)"`, out); len(leaders) != 1 || leaders[0] == name {
		c.t.Errorf("after the kill of %s, the leader is %q", name, leaders)
	}
	return old
}

// checkOwners checks that six instances own the 16 shards in an output of the tour's "state".
func checkOwners(t *testing.T, state string) {
	t.Helper()
	owners := captures(`"owner":"(\w+)"`, state)
	distinct := slices.Compact(slices.Sorted(slices.Values(owners)))
	if len(owners) != 16 || len(distinct) != 6 {
		t.Errorf("%d instances own %d shards, want 6 and 16", len(distinct), len(owners))
	}
}

// checkSurvivors checks that nothing is left on a dead node, and that the size, the cooldown and the other sessions are unchanged.
func checkSurvivors(t *testing.T, before, after, dead string) {
	t.Helper()
	onDeadNode := `"node":"` + dead + `"`
	if strings.Contains(after, onDeadNode) || len(instancesIn(after)) != 3 {
		t.Errorf("not everything has moved from %s", dead)
	}

	for line := range strings.SplitSeq(before, "\n") {
		mayMove := strings.Contains(line, onDeadNode) || strings.HasPrefix(line, `"shard"`)
		if !mayMove && !strings.Contains(after, line) {
			t.Errorf("the failover changed %s", line)
		}
	}
}

// checkSameState waits until the tour's "state" is the same at all of the nodes.
func checkSameState(term *terminal, nodes []*node) {
	term.t.Helper()
	eventually(term.t, 2*settleDeadline, "the same state at each node", func() error {
		var states []string
		for _, n := range nodes {
			states = append(states, term.run("api=$(api_of "+n.name+") state"))
		}

		if states = slices.Compact(states); len(states) > 1 {
			return fmt.Errorf("they have %q", states)
		}
		return nil
	})
}

// readmeSession returns the README's section on Docker.
func readmeSession(t testing.TB) string {
	t.Helper()
	return readmeSection(t, "Watch a failover with Docker")
}

func readmeSection(t testing.TB, heading string) string {
	t.Helper()
	_, section, isThere := strings.Cut(repositoryFile(t, "README.md"), "\n## "+heading+"\n")
	if !isThere {
		t.Fatalf("the README has no section %q", heading)
	}

	section, _, _ = strings.Cut(section, "\n## ")
	return section
}

// failOverAsInReadme runs the README's short form of the tour, and deletes what it creates.
func (c *composed) failOverAsInReadme() {
	c.t.Helper()
	term := c.terminal(readmeSession(c.t))

	term.paste("compose up")
	routed := term.paste("/route")
	before := term.paste("/counters/likes")
	after := term.paste("compose kill")
	old := c.nodes[0]
	c.leaderAmong(c.others(old)...)

	const counterNode, sessionInstance = `"count":.*"node":"(\w+)"`, `"session":"anna".*"instance":"(\w+)"`
	if was, is := captures(counterNode, before), captures(counterNode, after); !slices.Contains(was, old.name) || slices.Contains(is, old.name) {
		c.t.Errorf("%s was killed; the counter was on %q, and is on %q", old.name, was, is)
	}

	mayMove := strings.Contains(routed, `"node":"`+old.name+`"`)
	if was, is := captures(sessionInstance, routed), captures(sessionInstance, after); !mayMove && !slices.Equal(was, is) {
		c.t.Errorf("the session was at %q, and is at %q", was, is)
	}

	term.finish()
	term.run("docker compose up -d")
	c.awaitNodes()

	for _, group := range []string{"web", "counter"} {
		if out, code := paceline(c.t.Context(), "group", "delete", group, "--wait", "--endpoint", old.public); code != 0 {
			c.t.Fatalf("the group is not deleted: %s", out)
		}
	}
	must(c.t, c.any().DeleteKeyspace(c.t.Context(), "counter-data"))
}

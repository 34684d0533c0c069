//go:build linux

package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestRecoveredDurableKeysAreReadFromTheLastReplica loses two of three machines, and with them the quorum.
func TestRecoveredDurableKeysAreReadFromTheLastReplica(t *testing.T) {
	full(t)
	t.Parallel()
	c := startCounters(t, 3)
	c.deploy("counter", c.template, 1, durableRoute)
	c.settled("counter-data", len(c.nodes))
	c.want("POST", "a", counted{Count: 1})

	last := c.nodes[0]
	c.killAll()
	c.run("recover", "--name", last.name, "--data-dir", last.dir, "--force")
	c.start(last)
	eventually(t, 4*settleDeadline, "the lost nodes listed as down", func() error {
		return last.prints([]string{"node", "list"}, "n2 b down", "n3 c down")
	})
	c.run("keyspace", "recover", "counter-data", "--accept-loss")

	must(t, last.prints([]string{"durable", "get", "counter", "a"}, "count 1"))
	must(t, last.prints([]string{"durable", "list", "counter", "-o", "json"}, `"key": "a"`))
	eventually(t, settleDeadline, "the service reported as down", func() error {
		return last.prints([]string{"status"}, "the service of group counter is down")
	})
}

// TestRevertedMajorityIsNamedByEveryNode reverts two of three machines while the third runs, and follows the advice.
func TestRevertedMajorityIsNamedByEveryNode(t *testing.T) {
	full(t)
	t.Parallel()
	f := running(t, 3)
	intact, reverted := f.nodes[0], f.nodes[1:]
	for _, n := range reverted {
		n.term()
		must(t, exec.Command("cp", "-a", n.dir, n.dir+"-snapshot").Run())
		n.start()
		f.whole()
	}

	mustPut(t, f.any(), "later", "1")
	(&releaseFleet{fleet: f}).digestsMatch(f.leader()) // by which every node learns what the others have acknowledged
	for _, n := range reverted {
		n.kill()
	}
	for _, n := range reverted {
		must(t, os.RemoveAll(n.dir))
		must(t, os.Rename(n.dir+"-snapshot", n.dir))
		n.start()
	}

	for _, n := range f.nodes {
		eventually(t, settleDeadline, "the status at "+n.name, func() error {
			return n.prints([]string{"status"}, "nodes n2, n3 cannot vote", "node n1 has the newest log")
		})
	}

	intact.term()
	f.cli("recover", "--name", intact.name, "--data-dir", intact.dir, "--force")
	for _, n := range reverted {
		n.term()
		must(t, os.RemoveAll(n.dir+"/raft"))
	}
	f.startAll()
	f.whole()
	must(t, reverted[0].prints([]string{"template", "get", "later"}, "later"))
}

// prints runs a command at the node, and fails unless its output has some texts, however its lines are wrapped.
func (n *node) prints(command []string, texts ...string) error {
	out, _ := paceline(n.f.t.Context(), append(command, "--endpoint", n.api())...)
	words := strings.Join(strings.Fields(out), " ")
	for _, text := range texts {
		if !strings.Contains(words, text) {
			return fmt.Errorf("%q is missing in:\n%s", text, out)
		}
	}
	n.f.t.Logf("%s:\n%s", n.name, out)
	return nil
}

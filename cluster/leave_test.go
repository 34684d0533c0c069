package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func hintOf(err error) string {
	if e, is := errors.AsType[*fsm.Error](err); is {
		return e.Hint
	}
	return ""
}

func TestLeaveThroughAnotherNode(t *testing.T) { virtual(t, testLeaveThroughAnotherNode) }

func testLeaveThroughAnotherNode(t *testing.T) {
	f := grown(t, 4, closed)
	leader := f.leader()
	through := f.followers()[0]
	if err := through.AskToLeave(within(t), "n9"); fsm.KindOf(err) != fsm.NotFound {
		t.Errorf("an unknown node: %v", err)
	}

	must(t, through.AskToLeave(within(t), leader.name))
	if err := f.ends(leader); err != nil || !leader.Left() {
		t.Errorf("the node ended with %v; it has left: %v", err, leader.Left())
	}
	if through.State().Members.Has(leader.name) {
		t.Error("the node that left can still get the cluster key")
	}

	f.until("three voters", func() bool { return f.leader().Status().Quorum.Voters == 3 })
	dead := f.followers()[0]
	f.kill(dead)
	f.until("a dead node is to be removed instead", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // the first request may go into its broken stream
		defer cancel()
		return strings.Contains(hintOf(f.leader().AskToLeave(ctx, dead.name)), "node remove "+dead.name)
	})

	// Gossip still calls it alive, unless this machine is slow.
	if err := f.leader().RemoveMember(within(t), dead.name, false); err != nil && hintOf(err) != "retry in a few seconds" {
		t.Errorf("removing a node that has just died: %v, with the hint %q", err, hintOf(err))
	}
}

// shardsOn returns commands after which keyspace "orders" has its replicas on n1 to nN, with n1 as their leader.
func shardsOn(nodes, replicas int) (list []fsm.Command) {
	var target []string
	for k := 1; k <= nodes; k++ {
		name := fmt.Sprint("n", k)
		list = append(list, fsm.RegisterNode{Node: fsm.Node{Name: name, Incarnation: 1}},
			fsm.AttachStore{Node: name, Incarnation: 1, Store: "s" + name, Process: 1})
		target = append(target, name)
	}

	return append(list,
		fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Strategy: fsm.ByRange, Replicas: replicas}},
		fsm.PlanReplicas{Keyspace: "orders", Term: 1, Plans: []fsm.ReplicaPlan{{Target: target[:replicas]}}})
}

// Each hint names a step that can succeed in that state.
func TestHintsOfANodeWithShards(t *testing.T) {
	drain := fsm.DrainNode{Node: "n1", Drain: true}
	for _, c := range []struct {
		what            string
		nodes, replicas int
		then            fsm.Command
		running         bool
		want            string
	}{
		{"not drained", 3, 3, nil, true, "paceline node drain n1 --wait"},
		{"draining", 3, 3, drain, true, "they are moving"},
		{"from two nodes to one", 3, 3, fsm.RemoveNode{Node: "n3"}, true, "paceline keyspace update orders --replicas 1 --min-in-sync 1"},
		{"the others are drained", 2, 2, fsm.DrainNode{Node: "n2", Drain: true}, true, "undrain"},
		{"just died", 3, 3, nil, false, "retry in a few seconds"},
		{"died with the only replica", 3, 1, nil, false, "paceline keyspace recover orders --accept-loss"},
	} {
		state := fsmtest.New()
		state.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
		state.Must(shardsOn(c.nodes, c.replicas)...)
		if c.then != nil {
			state.Must(c.then)
		}

		if err := cluster.CheckShards(state.State(), "n1", c.running); !strings.Contains(hintOf(err), c.want) {
			t.Errorf("%s: %v, with the hint %q; want %q", c.what, err, hintOf(err), c.want)
		}
	}
}

// artifactOn returns commands that register nodes, and give them the artifact of template "web".
func artifactOn(nodes ...string) (list []fsm.Command) {
	for _, name := range nodes {
		list = append(list, fsm.RegisterNode{Node: fsm.Node{Name: name, Incarnation: 1}})
	}

	digest := fsm.DigestPrefix + strings.Repeat("a", 64)
	return append(list,
		fsm.PutArtifact{Sent: true, Artifact: fsm.Artifact{Digest: digest, Size: 1, Programs: map[string]string{"start": ""}, Nodes: nodes}},
		fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Artifact: digest, Command: "start"}})
}

func TestWhichCopyOfAnArtifactIsTheLast(t *testing.T) {
	for name, c := range map[string]struct {
		commands []fsm.Command
		isLast   bool
	}{
		"the only copy":        {artifactOn("n1"), true},
		"another node has one": {artifactOn("n1", "n2"), false},
		"the other is drained": {append(artifactOn("n1", "n2"), fsm.DrainNode{Node: "n2", Drain: true}), true},
		"the other has left":   {append(artifactOn("n1", "n2"), fsm.RemoveNode{Node: "n2"}), true},
		"the other is leaving": {append(artifactOn("n1", "n2"), fsm.BeginRemoval{Node: "n2"}), true},
		"no template uses it":  {artifactOn("n1")[:2], false},
	} {
		state := fsmtest.New()
		state.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
		state.Must(c.commands...)

		if err := cluster.CheckArtifacts(state.State(), "n1", state.State().Time()); (err != nil) != c.isLast {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestTheLastCopyOfAnArtifactGoesOnlyByForce(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := grown(t, 4)
		leader, holder := f.leader(), f.followers()[0]
		for _, cmd := range artifactOn(holder.name) {
			mustPropose(t, leader.Cluster, cmd)
		}

		for how, err := range map[string]error{"leave": holder.Leave(within(t)), "ask to leave": leader.AskToLeave(within(t), holder.name)} {
			if err == nil || !strings.Contains(err.Error(), "has the last copy of artifact") {
				t.Fatalf("%s: %v", how, err)
			}
		}

		f.kill(holder)
		f.eventually("the forced removal", func() error { return f.leader().RemoveMember(within(t), holder.name, true) })
	})
}

func TestOneOfTheHoldersThatLeaveTogetherStays(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := grown(t, 5)
		holders := f.followers()[:2]
		for _, cmd := range artifactOn(holders[0].name, holders[1].name) {
			mustPropose(t, f.leader().Cluster, cmd)
		}

		results := make(chan error)
		for _, holder := range holders {
			go func() { results <- holder.Leave(within(t)) }()
		}

		a, b := <-results, <-results
		if (a == nil) == (b == nil) || !strings.Contains(errors.Join(a, b).Error(), "has the last copy of artifact") {
			t.Errorf("got %v and %v", a, b)
		}
	})
}

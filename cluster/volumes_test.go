package cluster_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// volumeOn returns commands of which the last one places the volume db/data on a node.
func volumeOn(node string, term uint64) []fsm.Command {
	mounts := []fsm.VolumeMount{{Name: "data"}}
	return []fsm.Command{
		fsm.RegisterNode{Node: fsm.Node{Name: node, Incarnation: 1, Drivers: []string{"process"}}},
		fsm.PutTemplate{Template: fsm.Template{Name: "db", Driver: "process", Command: fsm.SampleCommand, Volumes: mounts}},
		fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db", MinSize: 1, MaxSize: 1, Desired: 1}},
		fsm.LaunchInstances{Group: "db", Term: term, Launches: []fsm.Launch{{ID: "i1", Node: node}}},
	}
}

func TestNodeWithAVolumeStaysAMember(t *testing.T) {
	tier.Require(t, tier.CI)
	t.Parallel()
	f := running(t, 3)
	leader, holder := f.leader(), f.followers()[0]
	f.until("the newest level", func() bool { return leader.State().Level() == fsm.NewestLevel })
	for _, cmd := range volumeOn(holder.name, 0)[:3] {
		mustPropose(t, leader.Cluster, cmd)
	}
	f.eventually("the volume is placed", func() error {
		_, err := leader.Propose(within(t), volumeOn(holder.name, leader.State().Term())[3])
		return err
	})

	for how, err := range map[string]error{
		"leave":           holder.Leave(within(t)),
		"ask to leave":    leader.AskToLeave(within(t), holder.name),
		"remove":          leader.RemoveMember(within(t), holder.name, false),
		"remove by force": leader.RemoveMember(within(t), holder.name, true),
		"a late check":    f.leader().RemoveUnchecked(within(t), holder.name),
	} {
		if err == nil || !strings.Contains(err.Error(), "holds volume db/data") {
			t.Errorf("%s: %v", how, err)
		}
	}
	if _, isMember := leader.Configured()[holder.name]; !isMember || holder.Left() {
		t.Error("a refused removal has changed the members")
	}
}

func TestNodeThatIsBeingRemovedGetsNoVolume(t *testing.T) {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "01TESTCLUSTER"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	list := volumeOn("n1", fsmtest.Term)
	c.Must(list[:3]...)
	c.Must(fsm.BeginRemoval{Node: "n1"}, list[0]) // it registers again

	_, err := c.Propose(t.Context(), list[3])
	if err == nil || !strings.Contains(err.Error(), "is being removed") {
		t.Errorf("got %v", err)
	}
	c.Must(fsm.RemoveNode{Node: "n1"})
}

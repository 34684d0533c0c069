package remote_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/agent"
)

func (local) Output(context.Context, string) (agent.Output, error) {
	return agent.Output{Lines: []string{"masked"}}, nil
}

// behind is a node whose own state lacks what the cluster has committed.
type behind struct {
	*wire
	committed *fsm.State
}

func (b behind) StrongState(context.Context) (*fsm.State, error) { return b.committed, nil }

func TestFixedPortsOfNodes(t *testing.T) {
	template := fsm.PutTemplate{Template: fsm.Template{Name: "pay", Driver: "process", Command: "/bin/true", Networking: &fsm.Networking{Port: 7700}}}
	group := fsm.PutGroup{Group: fsm.Group{Name: "pay", Template: "pay", MaxSize: 1}}
	w, c := newWire(), fsmtest.New()
	remote.NewPorts(w).Serve(local{}, nil) // a node without a proxy
	wantRefusal := func(name string, cluster remote.PortsCluster, cmd fsm.Command, want bool) {
		t.Helper()
		_, err := remote.NewPorts(cluster).Admit(t.Context(), cmd)
		if (err != nil) != want || (want && !strings.Contains(err.Error(), "node n2 uses it for its API")) {
			t.Errorf("%s: %v", name, err)
		}
	}

	wantRefusal("in the same apply", w, fsm.ApplyDescriptions{Templates: []fsm.PutTemplate{template}, Groups: []fsm.PutGroup{group}}, true)
	wantRefusal("in a deploy", w, fsm.Deploy{Template: &template, Group: group}, true)

	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	c.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n2", Incarnation: 1, Drivers: []string{"process"}}}, template)
	wantRefusal("on a node that is behind", behind{w, c.State()}, group, true)
	w.state = c.State()
	wantRefusal("of a stored template", w, group, true)

	// The node has come to use the port after the group.
	c.Must(group)
	c.Run("pay", "pay-1", "n2", "192.0.2.2:7700", fsm.Unknown)
	c.Must(fsm.ReportInstances{Node: "n2", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "pay-1", State: fsm.Failed, NodeFault: true}}})
	w.state = c.State()
	wantRefusal("that the group has already", w, group, false)
	if got := remote.NewPorts(w).Problems(w.state, "pay"); !slices.Equal(got, []string{"node n2 uses the fixed port 7700 for its API"}) {
		t.Errorf("problems: %q", got)
	}
}

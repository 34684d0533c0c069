package httpapi_test

import (
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func TestGroupStatusListsAControlWithoutCountingIt(t *testing.T) {
	a := newAPI(t)
	c := a.cluster
	c.Must(fsm.RaiseLevel{To: fsm.NewestLevel})
	c.Node(fsm.Node{Name: "spare"})
	c.Group("api", nil)

	succeeded := fsm.RolloutProgress{State: fsm.RolloutSucceeded}
	c.Must(
		fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: fsm.SampleCommand, Args: []string{"next"}}},
		fsm.PutGroup{Group: fsm.Group{Name: "api", Template: "web", MaxSize: 1, Desired: 1}},
		fsm.AdvanceRollout{Group: "api", Term: fsmtest.Term, Revision: fsm.AnyRevision, RolloutProgress: succeeded},
		fsm.AdvanceWatch{Group: "api", Term: fsmtest.Term, Revision: fsm.AnyRevision, State: fsm.WatchComparing},
	)
	r := c.State().LastRollout("api")
	c.Run("api", "new", "spare", fsmtest.Address, fsm.Healthy)
	c.Must(fsm.LaunchInstances{Group: "api", Term: fsmtest.Term, Release: r.From, ControlOf: r.ID, Launches: []fsm.Launch{{ID: "old", Node: "spare"}}})

	st := want[client.GroupStatus](t, a.do("GET", "/v1/groups/api/status", ""), 200)
	if st.Current != 1 || !st.Converged || len(st.Versions) != 1 || len(st.Instances) != 2 {
		t.Errorf("the status is %+v", st)
	}
}

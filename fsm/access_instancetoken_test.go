package fsm_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// TestInstanceTokenIsForgotten: what the state keeps of a token goes with the
// instance, and no watcher sees it.
func TestInstanceTokenIsForgotten(t *testing.T) {
	m := filled(t, 2)
	token, hash := fsm.NewInstanceToken("01T", [16]byte{1})
	out := applyNext(t, m,
		fsm.LaunchInstances{Group: "g1", Term: 1, Launches: []fsm.Launch{{ID: "01T", Node: "n1"}}},
		fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "01T", State: fsm.Starting, TokenSHA256: hash}}})
	if i, final := m.State().InstanceByToken(token); i == nil || !final || i.ID != "01T" {
		t.Fatalf("got %+v, %v", i, out.Errs)
	}
	for _, c := range out.Changes {
		if c.Table == "instanceTokens" && (!c.Withheld() || c.New() != nil) {
			t.Error("watchers are shown the hash")
		}
	}
	applyNext(t, m,
		fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "01T", State: fsm.Failed}}})
	if i, final := m.State().InstanceByToken(token); i != nil || !final {
		t.Errorf("the token is good after the instance has failed: %+v", i)
	}
	applyNext(t, m, fsm.ForgetInstances{Instances: []string{"01T"}})
	if strings.Contains(dumpAll(t, m.State()), `"sha256"`) {
		t.Error("the hash has outlived its instance")
	}
}

// An instance outlives an upgrade in place, and would refuse every turn of a release that derives another secret.
func TestTurnSecretsAreFrozen(t *testing.T) {
	if got := fsm.TurnSecret([]byte("key")); got != "plturn_922d33d6240443087a4680a85014c39a" {
		t.Errorf("got %s", got)
	}
}

package fsm_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

func TestTurningDurableKeysOnReplacesRunningInstances(t *testing.T) {
	h := newDurableCluster(t)
	release := func() fsm.Release {
		g, _ := h.m.State().Groups.Get("lots")
		return g.Release()
	}
	h.must(durableGroup("lots", false), fsm.LaunchInstances{Group: "lots", Term: 1, Launches: []fsm.Launch{{ID: "i1", Node: "n1"}}})
	before := release()

	h.must(durableGroup("lots", true))
	after := release()
	if after == before {
		t.Error("the instance stays, without the address of its storage")
	}

	larger := durableGroup("lots", true)
	larger.Group.MaxSize = 2
	h.must(larger, fsm.LaunchInstances{Group: "lots", Term: 1, Launches: []fsm.Launch{{ID: "i2", Node: "n1"}}}, larger)
	if release() != after {
		t.Error("the same description has begun another rollout")
	}

	owners, _ := h.durableKeyspaces("lots")
	if wait := h.m.State().ShardWait(owners); wait != 40*time.Second {
		t.Errorf("a request waits %s", wait)
	}
}

func TestDurableKeysNeedTheInstancesOwnToken(t *testing.T) {
	for _, name := range []string{"PACELINE_TOKEN", "PACELINE_TOKEN_FILE"} {
		h := newDurableCluster(t)
		h.must(durableGroup("lots", true))
		h.must(fsm.PutTemplate{Template: fsm.Template{Name: "app", Driver: "process", Command: "@sample", Environment: map[string]string{name: "x"}}})

		h.wantKind(fsm.Invalid, "admin", durableGroup("lots", true))
		h.wantKind("", "admin", durableGroup("lots", false))
	}
}

func TestARestartRevokesTheTokensOfItsKeyOwners(t *testing.T) {
	h := newDurableCluster(t)
	register := func(node string, incarnation uint64, inPlace bool) {
		h.must(fsm.RegisterNode{Node: fsm.Node{Name: node, Incarnation: incarnation, Drivers: []string{"process"}}, InPlace: inPlace})
	}
	launch := func(group, id, node string) (isValid func() bool) {
		token, hash := fsm.NewInstanceToken(id, [16]byte{1})
		h.must(fsm.LaunchInstances{Group: group, Term: 1, Launches: []fsm.Launch{{ID: id, Node: node}}},
			fsm.ReportInstances{Node: node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: id, State: fsm.Starting, TokenSHA256: hash}}})
		return func() bool {
			i, _ := h.m.State().InstanceByToken(token)
			return i != nil
		}
	}

	register("n2", 1, false)
	lots := durableGroup("lots", true)
	lots.Group.MaxSize, lots.Group.Desired = 3, 3
	h.must(lots, durableGroup("web", false))
	owner, elsewhere, ordinary := launch("lots", "i1", "n1"), launch("lots", "i2", "n2"), launch("web", "i3", "n1")
	h.must(fsm.LaunchInstances{Group: "lots", Term: 1, Launches: []fsm.Launch{{ID: "planned", Node: "n1"}}})

	register("n1", 1, false)
	register("n1", 2, true)
	if !owner() {
		t.Error("the token is revoked, although the port was never closed")
	}

	register("n1", 3, false)
	if owner() || !elsewhere() || !ordinary() {
		t.Errorf("valid tokens: the owner's %t, that on another node %t, an ordinary instance's %t", owner(), elsewhere(), ordinary())
	}
	if i, _ := h.m.State().Instances.Get("planned"); i.State != fsm.Planned {
		t.Errorf("the instance without a token is %s", i.State)
	}
}

func TestARestoreMakesNoTokenOfAnOwnerValidAgain(t *testing.T) {
	for name, c := range map[string]struct {
		since   []fsm.Command
		isValid bool
	}{
		"nothing has changed": {nil, true},
		"its node restarted":  {[]fsm.Command{fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: 2, Drivers: []string{"process"}}}}, false},
		"the flag was off":    {[]fsm.Command{durableGroup("lots", false)}, false},
		"it was off and on":   {[]fsm.Command{durableGroup("lots", false), durableGroup("lots", true)}, false},
	} {
		h := newDurableCluster(t)
		token, hash := fsm.NewInstanceToken("i1", [16]byte{1})
		h.must(durableGroup("lots", true),
			fsm.LaunchInstances{Group: "lots", Term: 1, Launches: []fsm.Launch{{ID: "i1", Node: "n1"}}},
			fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "i1", State: fsm.Starting, TokenSHA256: hash}}})
		snapshot := h.m.State()

		h.elapsed = time.Minute
		h.must(append(c.since, restoreCommands(snapshot, 1)...)...)
		if i, _ := h.m.State().InstanceByToken(token); (i != nil) != c.isValid {
			t.Errorf("%s: the token is valid: %t", name, i != nil)
		}
	}
}

func TestAnInstanceKeepsTheProtocolOfItsVersion(t *testing.T) {
	h := newDurableCluster(t)
	h.must(fsm.RaiseLevel{To: fsm.LevelTurns})
	lots := durableGroup("lots", true)
	lots.Group.MaxSize, lots.Group.Desired = 2, 2
	h.must(lots, fsm.LaunchInstances{Group: "lots", Term: 1, Launches: []fsm.Launch{{ID: "old", Node: "n1"}}})

	lots.Group.Version = 2
	h.must(fsm.PutTemplate{Template: fsm.Template{Name: "app", Driver: "process", Command: "@sample", Turns: true}}, lots)
	h.must(fsm.LaunchInstances{Group: "lots", Term: 1, Launches: []fsm.Launch{{ID: "new", Node: "n1"}}})

	for id, want := range map[string]bool{"old": false, "new": true} {
		if i, _ := h.m.State().Instances.Get(id); i.Turns != want {
			t.Errorf("the %s instance has turns: %t", id, i.Turns)
		}
	}
}

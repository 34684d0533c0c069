package fsm_test

import (
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// consoleCluster has tokens, and the running instance 01A of group shop-web, which was launched from the template shared.
func consoleCluster(t *testing.T) *holder {
	h := &holder{t: t, m: fsm.NewMachine()}
	h.must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.LevelOperations}, fsm.CloseCluster{Key: public(100)},
		token("anna", 1), token("ben", 2), token("group-only", 3, "shop-*"), token("template-only", 4, "shared"), token("both", 5, "shop-*", "shared"),
		fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: 1, Drivers: []string{"process"}}},
		fsm.PutTemplate{Template: fsm.Template{Name: "shared", Driver: "process", Command: "/web"}},
		fsm.PutGroup{Group: fsm.Group{Name: "shop-web", Template: "shared", MaxSize: 1, Desired: 1}},
		fsm.LaunchInstances{Group: "shop-web", Term: 1, Launches: []fsm.Launch{{ID: "01A", Node: "n1"}}},
		fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "01A", State: fsm.Starting}, {ID: "01A", State: fsm.Running, Incarnation: 1}}})
	return h
}

func TestAConsoleTakesTheRightsOfARun(t *testing.T) {
	h := consoleCluster(t)
	for name, want := range map[string]fsm.Kind{"anna": "", "both": "", "group-only": fsm.Forbidden, "template-only": fsm.Forbidden} {
		for _, cmd := range []fsm.OpenConsole{{Group: "shop-web", Program: "sh"}, {Instance: "01A", Program: "sh"}} {
			if err := h.ask(h.actor(name), cmd); fsm.KindOf(err) != want {
				t.Errorf("%s, %+v: %v, want %q", name, cmd, err, want)
			}
		}
	}

	revoked := h.actor("anna")
	h.must(fsm.DeleteToken{Token: "anna"})
	if err := h.ask(revoked, fsm.OpenConsole{Instance: "01A", Program: "sh"}); fsm.KindOf(err) != fsm.Unauthorized {
		t.Errorf("a revoked token: %v", err)
	}
}

func TestOnlyItsCreatorAttachesToARun(t *testing.T) {
	h := consoleCluster(t)
	must(t, h.ask(h.actor("anna"), fsm.StartRun{Group: "shop-web", Command: []string{"/sh"}, Interactive: true}))
	h.must(fsm.PlaceRun{Group: "shop-web", Run: 1, Term: 1, ID: "01R", Node: "n1"})

	for actor, want := range map[string]fsm.Kind{h.actor("anna"): "", h.actor("ben"): fsm.Forbidden, "admin": fsm.Forbidden} {
		if err := h.ask(actor, fsm.OpenConsole{Instance: "01R"}); fsm.KindOf(err) != want {
			t.Errorf("%s: %v, want %q", actor, err, want)
		}
	}
}

func TestARunOfTheOwnCommand(t *testing.T) {
	h := consoleCluster(t)
	anna := h.actor("anna")
	run := func(spec fsm.RunSpec) fsm.StartRun {
		return fsm.StartRun{Group: "shop-web", RunSpec: spec, Interactive: true}
	}
	own := fsm.RunSpec{OwnCommand: true, Args: []string{"--password=hunter2"}}

	h.must(fsm.RaiseLevel{To: fsm.LevelSafeguards})
	h.wantKind(fsm.Invalid, anna, run(fsm.RunSpec{OwnCommand: true}))
	if h.m.State().CheckLevel(run(own)) == nil {
		t.Error("args pass the gate below their level")
	}

	h.must(fsm.RaiseLevel{To: fsm.LevelApplications})
	h.wantKind(fsm.Invalid, anna, run(fsm.RunSpec{Command: []string{"/sh"}, Args: own.Args}))
	h.wantKind(fsm.Invalid, anna, run(fsm.RunSpec{Command: []string{"/sh"}, OwnCommand: true}))
	h.wantKind(fsm.Invalid, anna, run(fsm.RunSpec{OwnCommand: true, Args: []string{"a\x00"}}))
	h.wantKind(fsm.Forbidden, h.actor("group-only"), run(own))
	h.wantKind("", anna, run(own))

	once := own.Template(&fsm.Template{Command: "/web", Args: []string{"serve"}})
	if once.Command != "/web" || !slices.Equal(once.Args, own.Args) {
		t.Errorf("the run executes %s %q", once.Command, once.Args)
	}

	// The audit trail has no argument, not even the first.
	h.must(fsm.PlaceRun{Group: "shop-web", Run: 1, Term: 1, ID: "01R", Node: "n1"})
	attach, err := fsm.Seal(fsm.OpenConsole{Instance: "01R"}, anna, "")
	must(t, err)

	entry := fsm.Entry{Time: start, Commands: []fsm.Envelope{attach}}
	outcome := apply(t, h.m, []fsm.LogEntry{{Index: h.index + 1, Term: 1, Data: entry.Encode()}})[0]
	must(t, outcome.Errs[0])
	if len(outcome.Audit) != 1 || outcome.Audit[0].Program != "the template's own command" {
		t.Errorf("the audit trail has %+v", outcome.Audit)
	}
}

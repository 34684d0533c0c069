package fsm_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// containerCluster adds to a consoleCluster the running container 01C of group box, on node n2.
func containerCluster(t *testing.T, level int, allowsRoot bool) *holder {
	h := consoleCluster(t)
	h.must(fsm.RaiseLevel{To: level},
		fsm.RegisterNode{Node: fsm.Node{Name: "n2", Incarnation: 1, Drivers: []string{fsm.DriverDocker}, Allows: &fsm.NodeAllows{Root: allowsRoot}}},
		fsm.PutTemplate{Template: fsm.Template{Name: "box", Driver: fsm.DriverDocker, Image: "app"}},
		fsm.PutGroup{Group: fsm.Group{Name: "box", Template: "box", MaxSize: 1, Desired: 1}},
		fsm.LaunchInstances{Group: "box", Term: 1, Launches: []fsm.Launch{{ID: "01C", Node: "n2"}}},
		fsm.ReportInstances{Node: "n2", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "01C", State: fsm.Starting}, {ID: "01C", State: fsm.Running, Incarnation: 1}}})
	return h
}

func execAs(group, user string) fsm.OpenConsole {
	return fsm.OpenConsole{Group: group, Program: "/sh", User: user}
}

func runAs(group, user string) fsm.StartRun {
	return fsm.StartRun{Group: group, Command: []string{"/sh"}, User: user}
}

func TestTheUserOfACommand(t *testing.T) {
	for _, c := range []struct {
		group, user string
		allowsRoot  bool
		want        fsm.Kind
	}{
		{"box", "1000:50", false, ""},
		{"box", "root", true, ""},
		{"box", "root", false, fsm.Forbidden},
		{"box", "00:1", false, fsm.Forbidden},
		{"box", "a b", true, fsm.Invalid},
		{"shop-web", "1000", true, fsm.Invalid},
	} {
		h := containerCluster(t, fsm.LevelStateful, c.allowsRoot)
		for _, cmd := range []fsm.Command{execAs(c.group, c.user), runAs(c.group, c.user)} {
			if err := h.ask(h.actor("anna"), cmd); fsm.KindOf(err) != c.want {
				t.Errorf("%+v, %s: %v", c, cmd.Name(), err)
			}
		}
	}
}

func TestTheVariablesOfAConsole(t *testing.T) {
	h := containerCluster(t, fsm.LevelStateful, true)
	with := func(group string, names ...string) fsm.OpenConsole {
		return fsm.OpenConsole{Group: group, Program: "/sh", Variables: strings.Join(names, ",")}
	}

	must(t, h.ask(h.actor("anna"), with("box", "PORT", "a.b")))
	for _, cmd := range []fsm.OpenConsole{
		with("shop-web", "LD_PRELOAD"), with("box", "PACELINE_CONSOLE"), with("box", "A=B"), with("box", "A", ""),
		with("box", strings.Repeat("A", 5000)),
	} {
		h.wantKind(fsm.Invalid, h.actor("anna"), cmd)
	}
}

func TestAUserAndVariablesNeedEveryNode(t *testing.T) {
	s := containerCluster(t, fsm.LevelApplications, true).m.State()
	for _, cmd := range []fsm.Command{execAs("box", "app"), runAs("box", "app"), fsm.OpenConsole{Group: "box", Program: "/sh", Variables: "A"}} {
		if s.CheckLevel(cmd) == nil {
			t.Errorf("%+v passes the gate below its level", cmd)
		}
	}
}

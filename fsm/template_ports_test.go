package fsm_test

import (
	"bytes"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

func portTemplate(name string, port int) fsm.PutTemplate {
	t := fsm.Template{Name: name, Driver: "process", Command: "/bin/true"}
	if port != 0 {
		t.Networking = &fsm.Networking{Port: port}
	}
	return fsm.PutTemplate{Template: t}
}

// portGroup is a group of the template of its name, with a service on a port unless that is 0.
func portGroup(name string, listen int) fsm.PutGroup {
	g := fsm.Group{Name: name, Template: name, MaxSize: 1}
	if listen != 0 {
		g.Service = &fsm.Service{Hosts: []string{name + ".test"}, Listeners: []fsm.Listener{{Port: listen}}}
	}
	return fsm.PutGroup{Group: g}
}

// withPorts returns a cluster in which pay has the fixed port 9000 and web listens on 8080.
func withPorts(t *testing.T, level int) *holder {
	h := &holder{t: t, m: fsm.NewMachine()}
	h.must(
		fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: level}, fsm.CloseCluster{Key: public(100)}, token("ci", 1, "shop*"),
		fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: bytes.Repeat([]byte{1}, 16)}), // plans need it
		portTemplate("pay", 9000), portGroup("pay", 0), portTemplate("web", 0), portGroup("web", 8080),
	)
	return h
}

func (h *holder) wantKind(want fsm.Kind, actor string, cmd fsm.Command) {
	h.t.Helper()
	before := h.m.State().Digest()
	err := h.ask(actor, cmd)
	if (err == nil) != (want == "") || (err != nil && fsm.KindOf(err) != want) {
		h.t.Errorf("%s: got %v, want %q", cmd.Name(), err, want)
	}
	if err != nil && h.m.State().Digest() != before {
		h.t.Errorf("%s was refused, but has changed the state", cmd.Name())
	}
}

func TestPortConflicts(t *testing.T) {
	for name, c := range map[string]struct {
		fixed, listen int
		admin, scoped fsm.Kind
	}{
		"free ports":               {9001, 8081, "", ""},
		"service on a fixed port":  {0, 9000, fsm.Conflict, fsm.Conflict},
		"fixed on a service port":  {8080, 0, fsm.Conflict, fsm.Conflict},
		"fixed on its own service": {8081, 8081, fsm.Conflict, fsm.Conflict},
		"fixed on a fixed port":    {9000, 0, "", fsm.Forbidden},
		"host on a service port":   {0, 8080, "", fsm.Forbidden},
	} {
		t.Run(name, func(t *testing.T) {
			template, group := portTemplate("shop", c.fixed), portGroup("shop", c.listen)
			both := fsm.ApplyDescriptions{Templates: []fsm.PutTemplate{template}, Groups: []fsm.PutGroup{group}}
			for _, cmd := range []fsm.Command{group, both} {
				h := withPorts(t, fsm.LevelOperations)
				h.must(template)
				h.wantKind(c.scoped, h.actor("ci"), cmd)
				h.wantKind(c.admin, "admin", cmd)
			}

			// Earlier levels accept it, and the old conflict blocks no later change.
			h := withPorts(t, fsm.LevelOperations-1)
			h.must(template)
			h.wantKind("", h.actor("ci"), group)
			h.must(fsm.RaiseLevel{To: fsm.LevelOperations})
			template.Template.Args = []string{"v2"}
			h.must(template)
			h.wantKind("", h.actor("ci"), group)
		})
	}
}

// A port is a group's own while a failing rollout would return to it. Afterwards, a rollback has to ask for it.
func TestPortsOfEarlierVersions(t *testing.T) {
	h := withPorts(t, fsm.LevelOperations)
	h.must(portTemplate("shop", 0), portTemplate("pay", 9001), portGroup("pay", 0))
	h.wantKind(fsm.Conflict, "admin", portGroup("shop", 9000))

	h.advance("pay", fsm.RolloutProgress{State: fsm.RolloutSucceeded})
	h.wantKind("", "admin", portGroup("shop", 9000))
	h.wantKind(fsm.Conflict, "admin", fsm.RollBackGroup{Group: "pay"})

	h.must(portGroup("shop", 0))
	h.wantKind("", "admin", fsm.RollBackGroup{Group: "pay"})
}

// Even a conflict from before the checks does not keep a failing rollout from going back.
func TestPortsNeverBlockTheWayBack(t *testing.T) {
	h := withPorts(t, fsm.LevelOperations-1)
	h.must(portTemplate("pay", 9001), portGroup("pay", 0), portTemplate("shop", 0), portGroup("shop", 9000))
	h.must(fsm.RaiseLevel{To: fsm.LevelOperations})

	h.advance("pay", fsm.RolloutProgress{State: fsm.RolloutRollingBack})
	if g, _ := h.m.State().Groups.Get("pay"); g.Version != 1 {
		t.Errorf("the group has version %d", g.Version)
	}
}

func TestPortsWithinOneApply(t *testing.T) {
	h := withPorts(t, fsm.LevelOperations)
	apply := func(groups ...fsm.PutGroup) fsm.Command {
		return fsm.ApplyDescriptions{Templates: []fsm.PutTemplate{portTemplate("app", 8080), portTemplate("api", 0)}, Groups: groups}
	}

	// The new groups are written first, while the owners of the ports are still pending.
	h.wantKind(fsm.Conflict, "admin", apply(portGroup("api", 9000), portGroup("pay", 0)))
	h.wantKind(fsm.Conflict, "admin", apply(portGroup("app", 0), portGroup("web", 8080)))
	h.wantKind("", "admin", apply(portGroup("app", 0), portGroup("web", 8081)))
}

func TestAGroupMovesItsPortToTheProxy(t *testing.T) {
	h := withPorts(t, fsm.LevelOperations)
	h.must(portTemplate("pay", 0))
	h.wantKind("", "admin", portGroup("pay", 9000))
}

func TestMachinesHaveTheirOwnPorts(t *testing.T) {
	machine := fsm.Template{Driver: fsm.DriverWebhook, Networking: &fsm.Networking{Port: 8080}}
	if port := machine.NodePort(); port != 0 {
		t.Errorf("a machine binds port %d on its node", port)
	}
}

package fsm_test

import (
	"fmt"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// internalGroup is a group of the template of its name, with an internal service.
func internalGroup(name string, port int, protocol string) fsm.PutGroup {
	put := portGroup(name, 0)
	put.Group.Service = &fsm.Service{Internal: &fsm.InternalListener{Port: port, Protocol: protocol}}
	return put
}

func withService(put fsm.PutGroup, change func(*fsm.Service)) fsm.PutGroup {
	change(put.Group.Service)
	return put
}

// withInternal adds to withPorts the internal services api, on the first allocated port, and db, on 5432/tcp.
func withInternal(t *testing.T) *holder {
	h := withPorts(t, fsm.LevelOperations)
	h.must(
		fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: 1, Drivers: []string{"process"}}},
		portTemplate("api", 0), internalGroup("api", 0, ""), portTemplate("db", 0), internalGroup("db", 5432, "tcp"), portTemplate("shop", 0),
	)
	return h
}

func (h *holder) wantInternalPort(group string, want int) {
	h.t.Helper()
	g, _ := h.m.State().Groups.Get(group)
	if !g.Service.IsInternal() || g.Service.Internal.Port != want {
		h.t.Errorf("group %s has the service %+v, want the internal port %d", group, g.Service, want)
	}
}

func TestInternalServiceRules(t *testing.T) {
	shop := func(change func(*fsm.Service)) fsm.Command { return withService(internalGroup("shop", 0, ""), change) }
	api := func(s *fsm.Service) fsm.Command {
		put := portGroup("api", 0)
		put.Group.Service = s
		return put
	}
	deploy := func(t fsm.PutTemplate, g fsm.PutGroup) fsm.Command { return fsm.Deploy{Template: &t, Group: g} }
	machine := fsm.PutTemplate{Template: fsm.Template{Name: "shop", Driver: fsm.DriverWebhook, Image: "debian"}}

	for name, c := range map[string]struct {
		cmd  fsm.Command
		want fsm.Kind
	}{
		"beside other internal services": {internalGroup("shop", 0, ""), ""},
		"a bad port":                     {internalGroup("shop", 65536, ""), fsm.Invalid},
		"a bad protocol":                 {internalGroup("shop", 0, "udp"), fsm.Invalid},
		"with listeners":                 {shop(func(s *fsm.Service) { s.Listeners = []fsm.Listener{{}} }), fsm.Invalid},
		"with hosts":                     {shop(func(s *fsm.Service) { s.Hosts = []string{"a.test"} }), fsm.Invalid},
		"with a path prefix":             {shop(func(s *fsm.Service) { s.PathPrefix = "/a" }), fsm.Invalid},
		"tcp with HTTP settings":         {shop(func(s *fsm.Service) { s.Internal.Protocol, s.BufferRequests = "tcp", true }), fsm.Invalid},
		"machines":                       {deploy(machine, internalGroup("shop", 0, "")), fsm.Invalid},

		"on an internal port":             {internalGroup("shop", 5432, ""), fsm.Conflict},
		"on a public port":                {internalGroup("shop", 8080, ""), fsm.Conflict},
		"on a fixed port":                 {internalGroup("shop", 9000, ""), fsm.Conflict},
		"on its own fixed port":           {deploy(portTemplate("shop", 7000), internalGroup("shop", 7000, "")), fsm.Conflict},
		"a public port on an internal":    {portGroup("shop", fsm.FirstInternalPort), fsm.Conflict},
		"a fixed port on an internal one": {deploy(portTemplate("shop", 5432), portGroup("shop", 0)), fsm.Conflict},

		"published by omission":  {api(&fsm.Service{}), fsm.Conflict},
		"published with a host":  {api(&fsm.Service{Hosts: []string{"a.test"}}), fsm.Conflict},
		"published on purpose":   {api(&fsm.Service{Listeners: []fsm.Listener{{}}}), ""},
		"the service is removed": {api(nil), ""},
	} {
		t.Run(name, func(t *testing.T) { withInternal(t).wantKind(c.want, "admin", c.cmd) })
	}
}

func TestInternalServiceHasNoPublicListener(t *testing.T) {
	full := internalGroup("api", 17000, "").Group.Service.WithDefaults()
	if len(full.Listeners) > 0 || len(full.OwnPorts()) > 0 || full.Internal.Protocol != fsm.ProtocolHTTP {
		t.Errorf("with defaults, the service is %+v", full)
	}
}

func TestInternalPortAllocation(t *testing.T) {
	const first = fsm.FirstInternalPort
	h := withInternal(t)
	h.wantInternalPort("api", first)

	before, _ := h.m.State().Groups.Get("api")
	h.must(internalGroup("api", 0, ""), internalGroup("db", 0, "tcp"))
	h.wantInternalPort("db", 5432)
	if after, _ := h.m.State().Groups.Get("api"); after.Revision != before.Revision {
		t.Error("a write without a port has changed the group")
	}

	// It skips the port that was just freed, a public port, and the group's own fixed port.
	h.must(fsm.DeleteGroup{Group: "api"}, fsm.RemoveGroup{Group: "api"}, portGroup("web", first+1))
	h.must(portTemplate("shop", first+2), internalGroup("shop", 0, ""))
	h.wantInternalPort("shop", first+3)

	// It skips a port that a later group of the same apply names.
	h.must(fsm.ApplyDescriptions{Groups: []fsm.PutGroup{internalGroup("api", 0, ""), internalGroup("db", first+4, "tcp")}})
	h.wantInternalPort("api", first+5)
}

func TestInternalPortsWrapAroundAndRunOut(t *testing.T) {
	h := withInternal(t)
	for port := fsm.FirstInternalPort + 1; port < fsm.LastInternalPort; {
		put := portGroup(fmt.Sprint("public-", port), 0)
		put.Group.Template, put.Group.Service = "shop", &fsm.Service{}
		for ; len(put.Group.Service.Listeners) < 16 && port < fsm.LastInternalPort; port++ {
			put.Group.Service.Listeners = append(put.Group.Service.Listeners, fsm.Listener{Port: port})
		}
		h.must(put)
	}

	h.must(internalGroup("shop", 0, ""))
	h.wantInternalPort("shop", fsm.LastInternalPort)
	h.wantKind(fsm.Exhausted, "admin", internalGroup("pay", 0, ""))

	h.must(portGroup("api", 0), internalGroup("pay", 0, ""))
	h.wantInternalPort("pay", fsm.FirstInternalPort)
}

func TestAllocationDoesNotOutdateAPlan(t *testing.T) {
	h := withInternal(t)
	apply := fsm.ApplyDescriptions{Groups: []fsm.PutGroup{internalGroup("shop", 0, "")}}
	plan, err := apply.Preview(h.m.State(), "admin")
	must(t, err)

	h.must(internalGroup("pay", 0, ""))
	apply.Plan = plan.Hash
	h.wantKind("", "admin", apply)
}

func TestRestorePublishesNoInternalService(t *testing.T) {
	h := withInternal(t)
	h.must(portGroup("shop", 8081))
	snapshot := h.m.State()

	h.must(portGroup("db", 0), internalGroup("web", 6000, ""), internalGroup("shop", 5432, ""))
	h.must(restoreCommands(snapshot, 1)...)

	h.wantInternalPort("web", 6000)
	h.wantInternalPort("db", 5432)
	h.wantInternalPort("shop", fsm.FirstInternalPort+1) // db has its port again
}

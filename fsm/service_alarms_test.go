package fsm_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

func withAlarms(name string, a fsm.Alarms) fsm.PutGroup {
	put := durableGroup(name, true)
	put.Group.Service.RouteByShard.Alarms = a
	return put
}

func (h *holder) wantConcurrency(group string, want int) {
	h.t.Helper()
	g, _ := h.m.State().Groups.Get(group)
	if got := g.Service.RouteByShard.Alarms.Concurrency; got != want {
		h.t.Errorf("group %s has the concurrency %d, want %d", group, got, want)
	}
}

func TestOnlyNewDurableKeysGetTheDefaultConcurrency(t *testing.T) {
	h := newDurableCluster(t)
	h.must(durableGroup("old", true), durableGroup("plain", false))
	h.wantConcurrency("old", 0)
	if err := h.m.State().CheckLevel(withAlarms("old", fsm.Alarms{Path: "/ring"})); err == nil {
		t.Error("level 14 accepts a setting for alarms")
	}

	h.must(fsm.RaiseLevel{To: fsm.LevelTurns})
	h.must(withAlarms("old", fsm.Alarms{Path: "/ring"}), durableGroup("new", true), durableGroup("plain", true))
	h.wantConcurrency("old", 0)
	h.wantConcurrency("new", 4)
	h.wantConcurrency("plain", 4)

	h.must(withAlarms("old", fsm.Alarms{Concurrency: 50}))
	h.wantConcurrency("old", 50)
	h.must(durableGroup("old", true))
	h.wantConcurrency("old", 4)
}

// An older client turns the keys off without knowing of the settings.
func TestTheSettingsOfAlarmsEndWithTheDurableKeys(t *testing.T) {
	h := newDurableCluster(t)
	h.must(fsm.RaiseLevel{To: fsm.LevelTurns}, durableGroup("lots", true))

	put := withAlarms("lots", fsm.Alarms{Concurrency: 4})
	put.Group.Service.RouteByShard.Durable, put.Group.Service.RouteByShard.Keyspace = false, "rooms"
	h.must(put)
	h.wantConcurrency("lots", 0)
	h.wantKind(fsm.Invalid, "admin", put)
}

func TestInvalidSettingsOfAlarms(t *testing.T) {
	h := newDurableCluster(t)
	h.must(fsm.RaiseLevel{To: fsm.LevelTurns})
	put := func(protocol string, a fsm.Alarms) fsm.PutGroup {
		c := withAlarms("lots", a)
		c.Group.Service.InstanceProtocol = protocol
		return c
	}

	for _, a := range []fsm.Alarms{
		{Timeout: -1}, {Timeout: fsm.Duration(25 * time.Hour)}, {Concurrency: -1}, {Concurrency: 10_001},
		{Path: "ring"}, {Path: "/a b"}, {Path: "/a\n"}, {Path: "/ HTTP/1.1\r\nX: y"}, {Path: "/%zz"}, {Path: "/café"},
		{GRPCMethod: "Alarm"}, {GRPCMethod: "a.B/C\n"}, {GRPCMethod: "a.B/C", Path: "/ring"},
	} {
		h.wantKind(fsm.Invalid, "admin", put(fsm.InstanceH2C, a))
	}
	h.wantKind(fsm.Invalid, "admin", put("", fsm.Alarms{GRPCMethod: "a.B/C"}))
	h.must(put("", fsm.Alarms{Path: "/caf%C3%A9/?a=1"}), put(fsm.InstanceH2C, fsm.Alarms{GRPCMethod: "/shop.v1.Cart/Alarm"}))
}

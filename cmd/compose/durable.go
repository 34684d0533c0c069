package compose

import (
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// addDurableKeys copies shardKey and durable from x-paceline into the service's route, and turns into its template.
func (t *translation) addDurableKeys(s *service) {
	key, hasTurns := s.extension.ShardKey, s.extension.Turns
	_, namesDurable := s.extension.written["durable"]
	if !s.extension.Durable && !hasTurns {
		if key != "" && !namesDurable {
			t.refuse(t.at(s, extensionKey, "shardKey"), "add turns: true or durable: true, or set x-paceline.group.service.routeByShard", "x-paceline.shardKey is for durable keys")
		}
		return
	}

	setting := "durable"
	if hasTurns {
		setting = "turns"
	}

	at := t.at(s, extensionKey, setting)
	isTCP := func(l fsm.Listener) bool { return l.Protocol == fsm.ProtocolTCP }
	switch route := s.group.Service; {
	case namesDurable && !s.extension.Durable:
		t.refuse(at, "remove durable: false", "x-paceline.turns needs durable keys")
	case key == "":
		t.refuse(at, "say where a request has its key, such as shardKey: path:2", "x-paceline.%s needs shardKey", setting)
	case route == nil || slices.ContainsFunc(route.Listeners, isTCP) || (route.Internal != nil && route.Internal.Protocol == fsm.ProtocolTCP):
		t.refuse(at, "give it x-paceline.hosts, or only ports with app_protocol: http", "service %s needs an HTTP route for durable keys", s.Name)
	default:
		route.RouteByShard = &fsm.ShardRoute{Keyspace: s.group.Name, Key: key, Durable: true}
		s.template.Turns = hasTurns
	}
}

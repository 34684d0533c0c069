package siteurl_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/siteurl"
)

func TestAURLLeadsToTheService(t *testing.T) {
	node := func(host string, state fsm.NodeState) fsm.Node {
		return fsm.Node{Traffic: host + ":7780", HTTP: host + ":80", HTTPS: host + ":443", State: state}
	}
	down, draining, ready := node("10.0.0.1", fsm.NodeStateDown), node("10.0.0.2", fsm.NodeStateDraining), node("10.0.0.3", fsm.NodeStateReady)
	port80, https := []fsm.Listener{{}, {Port: 80}}, &fsm.HTTPS{}
	fromCA := &fsm.Service{Hosts: []string{"a.test"}, HTTPS: https}
	fromSecret := &fsm.Service{Hosts: []string{"a.test"}, HTTPS: &fsm.HTTPS{Secret: "tls"}}
	secureAt := func(address string) []fsm.Node { return []fsm.Node{{HTTPS: address, State: fsm.NodeStateReady}} }

	for name, c := range map[string]struct {
		service *fsm.Service
		nodes   []fsm.Node
		outer   string
		want    string
	}{
		"no service":         {},
		"internal":           {service: &fsm.Service{Internal: &fsm.InternalListener{}}},
		"TCP":                {service: &fsm.Service{Listeners: []fsm.Listener{{Port: 5432, Protocol: fsm.ProtocolTCP}}}},
		"only a wildcard":    {service: &fsm.Service{Hosts: []string{"*.a.test"}}},
		"shared port":        {service: &fsm.Service{PathPrefix: "/api"}, outer: "203.0.113.3", want: "http://10.0.0.3:7780/api"},
		"own port":           {service: &fsm.Service{Listeners: port80}, want: "http://10.0.0.3/"},
		"behind NAT":         {service: &fsm.Service{Listeners: port80}, outer: "2001:db8::80", want: "http://[2001:db8::80]/"},
		"a host":             {service: &fsm.Service{Listeners: []fsm.Listener{{Port: 8080}}, Hosts: []string{"*.a.test", "a.test"}}, want: "http://a.test:8080/"},
		"the canonical host": {service: &fsm.Service{Hosts: []string{"a.test", "b.test"}, CanonicalHost: "b.test"}, want: "http://b.test:7780/"},
		"HTTPS":              {service: &fsm.Service{Hosts: []string{"new.test", "a.test"}, HTTPS: https}, want: "https://a.test/"},
		"mapped for a CA":    {service: fromCA, nodes: secureAt("10.0.0.1:7743"), want: "https://a.test/"},
		"a CA on loopback":   {service: fromCA, nodes: secureAt("127.0.0.1:7743"), want: "https://a.test:7743/"},
		"an own certificate": {service: fromSecret, nodes: secureAt("10.0.0.1:7743"), want: "https://a.test:7743/"},
		"no certificate":     {service: &fsm.Service{Hosts: []string{"new.test"}, HTTPS: https}},
		"no HTTPS listener":  {service: &fsm.Service{Hosts: []string{"a.test"}, HTTPS: https}, nodes: []fsm.Node{down}},
		"all nodes drained":  {service: &fsm.Service{}, nodes: []fsm.Node{down, draining}, want: "http://10.0.0.2:7780/"},
	} {
		cluster := siteurl.Cluster{Nodes: c.nodes, OuterAddress: c.outer, HasCertificate: func(host string) bool { return host == "a.test" }}
		if c.nodes == nil {
			cluster.Nodes = []fsm.Node{down, draining, {State: fsm.NodeStateReady}, ready}
		}

		if got := cluster.Of(c.service); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestKeyLocation(t *testing.T) {
	for key, want := range map[string]string{
		"":              "",
		"header:host":   "",
		"path:2":        "segment 2 of the path",
		"header:Tenant": "the header Tenant",
	} {
		if got := siteurl.KeyLocation(&fsm.Service{RouteByShard: &fsm.ShardRoute{Key: key}}); got != want {
			t.Errorf("key %q: got %q, want %q", key, got, want)
		}
	}
}

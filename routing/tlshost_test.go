package routing_test

import (
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing"
)

func TestTLSHosts(t *testing.T) {
	https := &fsm.HTTPS{}
	r := routes(map[string]*fsm.Service{
		"any":   {},
		"plain": {Hosts: []string{"a.test", "plain.example"}},
		"api":   {Hosts: []string{"a.test"}, PathPrefix: "/api", HTTPS: https},
		"v2":    {Hosts: []string{"a.test"}, PathPrefix: "/api/v2", HTTPS: https, Listeners: []fsm.Listener{{Port: 8080}}},
		"wild":  {Hosts: []string{"*.test"}, HTTPS: https},
	})
	for _, tt := range []struct{ host, path, name, group string }{
		{"a.test", "/api/v1", "a.test", "api"},
		{"A.TEST.:443", "/api/v2/x", "a.test", "v2"},
		{"a.test", "/", "a.test", ""},
		{"b.test", "/api", "*.test", "wild"},
		{"c.b.test", "/", "", ""},
		{".test", "/", "", ""},
		{"test", "/", "", ""},
		{"plain.example", "/", "", ""},
		{"", "/", "", ""},
	} {
		var name, group string
		if h := r.TLSHost([]byte(tt.host)); h != nil {
			name = h.Name()
			group, _ = h.Group([]byte(tt.path))
		}
		if name != tt.name || group != tt.group {
			t.Errorf("%s%s: got host %q and group %q", tt.host, tt.path, name, group)
		}
	}

	host := []byte("b.test")
	if n := testing.AllocsPerRun(10, func() { r.TLSHost(host) }); n != 0 {
		t.Errorf("a lookup allocates %v times", n)
	}
}

// The state refuses the public settings of "db". The routes do not rely on that.
func TestInternalServiceHasNoPublicRoute(t *testing.T) {
	r := routes(map[string]*fsm.Service{
		"api": {Internal: &fsm.InternalListener{Port: 17000}},
		"db": {
			Internal: &fsm.InternalListener{Port: 5432, Protocol: fsm.ProtocolTCP},
			Hosts:    []string{"db.test"}, HTTPS: &fsm.HTTPS{}, Listeners: []fsm.Listener{{}, {Port: 8080}},
		},
	})
	host := []byte("db.test")
	if group, ok := r.HTTP(routing.Shared, host, []byte("/")); ok || r.TLSHost(host) != nil || len(r.Ports()) > 0 {
		t.Errorf("there are public routes: %q, %v", group, r.Ports())
	}

	want := []routing.InternalPort{{Port: 5432, Protocol: "tcp", Group: "db"}, {Port: 17000, Protocol: "http", Group: "api"}}
	if got := r.InternalPorts(); !slices.Equal(got, want) {
		t.Errorf("the internal ports are %v", got)
	}
}

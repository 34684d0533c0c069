package deploycmd_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli/deploycmd"
	"github.com/pacelinehq/paceline/fsm"
)

func TestADeployNamesTheNodesOwnPorts(t *testing.T) {
	for addresses, want := range map[string]string{
		"10.0.0.1:8080,[::1]:8080,": "the shared port is 8080",
		"a:7780,a:7781,b:7780":      "the shared port is 7780 on n1, 7781 on n2",
		"a:1,a:2,a:3,a:4":           "the shared port differs by node; see: paceline node list -o wide",
		",":                         "but no node has a shared port; start them with --traffic-addr",
	} {
		nodes := []fsm.Node{{Name: "gone", Traffic: "a:9", State: fsm.NodeStateDown}}
		for k, address := range strings.Split(addresses, ",") {
			nodes = append(nodes, fsm.Node{Name: fmt.Sprint("n", k+1), Traffic: address})
		}

		if got := deploycmd.DescribeSharedPorts(nodes); got != want {
			t.Errorf("%s: got %q, want %q", addresses, got, want)
		}
	}
}

func TestAFolderIsTriedOnlyWithARequestThatReachesIt(t *testing.T) {
	nodes := []fsm.Node{
		{Traffic: "gone:7780", State: fsm.NodeStateDown},
		{State: fsm.NodeStateReady},
		{Traffic: "10.0.0.1:7780", State: fsm.NodeStateReady},
	}
	for _, c := range []struct {
		service fsm.Service
		want    string
	}{
		{fsm.Service{}, "curl 'http://10.0.0.1:7780/'"},
		{fsm.Service{Hosts: []string{"*.a.test"}}, "curl -H 'Host: www.a.test' 'http://10.0.0.1:7780/'"},
		{fsm.Service{Hosts: []string{"a.test", "b.test"}, CanonicalHost: "b.test"}, "curl -H 'Host: b.test' 'http://10.0.0.1:7780/'"},
		{fsm.Service{Hosts: []string{"a.test"}, HTTPS: &fsm.HTTPS{}}, ""},
		{fsm.Service{Listeners: []fsm.Listener{{Port: 9000}}}, ""},
		{fsm.Service{PathPrefix: "/api"}, ""},
		{fsm.Service{BasicAuthSecret: "logins"}, ""},
	} {
		if got := deploycmd.CurlCommand(&c.service, nodes); got != c.want {
			t.Errorf("%+v: got %q, want %q", c.service, got, c.want)
		}
	}

	if got := deploycmd.CurlCommand(&fsm.Service{}, nodes[:2]); got != "" {
		t.Errorf("got %q, although no node routes", got)
	}
}

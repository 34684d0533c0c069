package deploycmd_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/cli/deploycmd"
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

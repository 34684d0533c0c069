package oldproxy_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/routing/oldproxy"
)

func TestLoopbackAddressesOfOtherNodesAreOmitted(t *testing.T) {
	for name, c := range map[string]struct {
		group, node, address string
		isKept               bool
	}{
		"another node's loopback": {"rooms", "n2", "127.0.0.1:20000", false},
		"its own loopback":        {"rooms", "n1", "127.0.0.1:20000", true},
		"an older instance":       {"rooms", "n2", "10.0.0.2:20000", true},
		"no turns":                {"web", "n2", "127.0.0.1:20000", true},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := fsmtest.New()
			cluster.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.OldestLevel})
			cluster.Node(fsm.Node{Name: c.node})
			cluster.Group("web", &fsm.Service{})
			cluster.GroupWithTurns("rooms")
			cluster.Run(c.group, "i1", c.node, c.address, fsm.Healthy)

			endpoints := oldproxy.EndpointsOf(cluster.State())
			endpoints.OmitRemoteLoopback(cluster.State(), "n1")
			if isKept := len(endpoints.Groups[c.group]) == 1; isKept != c.isKept {
				t.Errorf("the instance is kept: %t, want %t", isKept, c.isKept)
			}
		})
	}
}

package node_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/privatenet"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

func TestAPortThatTheFirewallClosesIsACondition(t *testing.T) {
	c := fsmtest.New()
	c.Group("web", &fsm.Service{Listeners: []fsm.Listener{{Port: 8080}, {Port: 8081}}})
	network := &privatenet.Network{Node: privatenet.NodeSettings{InstanceUID: 999}, OpenPorts: []int{8081}}

	if got := node.ClosedPorts(c.State(), network, 999); len(got) != 1 || !strings.HasSuffix(got[0].Message, "--open 8080") {
		t.Errorf("as the instance user: %+v", got)
	}
	if got := node.ClosedPorts(c.State(), network, 0); got != nil {
		t.Errorf("as root: %+v", got)
	}
}

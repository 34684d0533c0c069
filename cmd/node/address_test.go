package node_test

import (
	"testing"

	"github.com/pacelinehq/paceline/cmd/node"
)

func TestLateInterface(t *testing.T) {
	const private, public = "10.0.0.3", "203.0.113.3"

	for _, tt := range []struct {
		name, previous, toPeers, byDefault, subnet string
		want                                       bool
	}{
		{"only the default route is there", private, public, public, public + "/24", true},
		{"there is no route at all", private, "", "", "127.0.0.1/8", true},
		{"the interface is up", private, private, public, private + "/24", false},
		{"it has the default route", private, private, private, private + "/32", false},
		{"it has another address", private, "10.9.0.7", public, "10.9.0.7/32", false},
		{"the only interface has another address of its network", private, "10.0.0.7", "10.0.0.7", "10.0.0.7/24", false},
		{"the last start had to do without it", public, private, public, private + "/24", false},
		{"the first start", "", public, public, public + "/24", false},
	} {
		if got := node.LacksInterface(tt.previous, tt.toPeers, tt.byDefault, tt.subnet); got != tt.want {
			t.Errorf("%s: the node waits: %t", tt.name, got)
		}
	}
}

package node_test

import (
	"testing"

	"github.com/pacelinehq/paceline/cmd/node"
)

// TestNodesInTestsReachNoRealCA dials nothing. It tells the two transports apart by the proxy, which only the real one has.
func TestNodesInTestsReachNoRealCA(t *testing.T) {
	if node.ACMETransport(node.Environment{}).Proxy != nil {
		t.Error("a node in a test binary has the real transport")
	}
}
